// For the scripts that replicas and the CLI serve to browsers. .ci/lint-scripts installs these modules.
const js = require("@eslint/js");
const globals = require("globals");

/** @type {import("eslint").Linter.Config[]} */
module.exports = [js.configs.recommended, { files: ["**/*.js"], languageOptions: { globals: globals.browser } }];
