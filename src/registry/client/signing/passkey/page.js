// Has a passkey made, or has it sign; `src/registry/client/signing/passkey/mod.rs` says what goes to and fro.
const [about, details, confirm, outcome] = ["about", "details", "confirm", "outcome"].map((id) => document.getElementById(id));

const toBytes = (text) => Uint8Array.from(atob(text.replaceAll("-", "+").replaceAll("_", "/")), (it) => it.charCodeAt(0));
const toText = (buffer) =>
  btoa(String.fromCharCode(...new Uint8Array(buffer))).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

async function make({ challenge }) {
  const name = `Torrens owner key, ${new Date().toLocaleString()}`;
  const { id, response } = await navigator.credentials.create({
    publicKey: {
      challenge: toBytes(challenge),
      rp: { id: location.hostname, name: "Torrens" },
      user: { id: crypto.getRandomValues(new Uint8Array(16)), name, displayName: name },
      // ES256: P-256 with SHA-256.
      pubKeyCredParams: [{ type: "public-key", alg: -7 }],
      // Only a discoverable passkey survives the loss of its file.
      authenticatorSelection: { residentKey: "required", userVerification: "preferred" },
    },
  });
  return { made: { publicKey: toText(response.getPublicKey()), credential: id } };
}

async function sign({ challenge, credential }) {
  const { id, response } = await navigator.credentials.get({
    publicKey: {
      challenge: toBytes(challenge),
      rpId: location.hostname,
      allowCredentials: credential ? [{ type: "public-key", id: toBytes(credential) }] : [],
      userVerification: "preferred",
    },
  });
  const { authenticatorData, clientDataJSON, signature } = response;
  const [data, client, signed] = [authenticatorData, clientDataJSON, signature].map(toText);
  return { asserted: { authenticatorData: data, clientData: client, signature: signed, credential: id } };
}

async function answer(request) {
  confirm.disabled = true;
  outcome.textContent = "Follow your browser's prompt.";
  const answered = await (request.create ? make : sign)(request).catch((error) => ({ refused: error.message }));
  const taken = await fetch("answer", {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(answered),
  }).then((response) => response.ok, () => false);
  if (answered.refused) {
    outcome.textContent = `Not confirmed: ${answered.refused} Run the command again.`;
  } else {
    outcome.textContent = taken ? "Done. You can close this page and return to the terminal." : "The command is no longer waiting. Run it again.";
  }
}

const request = await (await fetch("request")).json();
const [summary, ...fields] = request.about.split("\n");
about.textContent = summary;
details.textContent = fields.map((line) => line.replace(/^ {2}/, "")).join("\n");
confirm.disabled = false;
confirm.focus({ preventScroll: true });
confirm.addEventListener("click", () => answer(request));
