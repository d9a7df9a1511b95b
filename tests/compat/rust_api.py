"""Lists the public Rust API of a crate from its rustdoc JSON."""

import json
import textwrap

# The namespace of each kind of item that a `use` declaration can import.
KINDS = {"module", "struct", "enum", "union", "trait", "type_alias", "function", "constant", "static", "macro"}


class Api:
    """`items` maps each public path to its rustdoc item. A re-export from another crate maps to None."""

    def __init__(self, path):
        with open(path) as file:
            crate = json.load(file)
        self.index = crate["index"]
        self.items = {}
        self._walk(self._item(crate["root"]), "torrens", ())

    def _item(self, item_id):
        return self.index.get(str(item_id))

    def _walk(self, module, prefix, parents):
        if module["id"] in parents:
            return
        parents += (module["id"],)
        for item in map(self._item, module["inner"]["module"]["items"]):
            name = item["name"]
            if kind(item) == "use":
                use = item["inner"]["use"]
                name, item = use["name"], self._item(use["id"])
                if use["is_glob"]:
                    if item and kind(item) == "module":
                        self._walk(item, prefix, parents)
                    continue
            if name == "_" or item and kind(item) not in KINDS:
                continue
            self.items.setdefault(f"{prefix}::{name}", item)
            if item and kind(item) == "module":
                self._walk(item, f"{prefix}::{name}", parents)

    def members(self, item):
        """The public methods, associated constants, fields and variants of a type or trait."""
        inner = item["inner"][kind(item)]
        if kind(item) == "trait":
            return [self._item(member) for member in inner["items"]]
        if kind(item) not in ("struct", "enum"):
            return []
        ids = list(inner.get("variants", []))
        shape = inner.get("kind")
        if isinstance(shape, dict):
            ids += shape["plain"]["fields"] if "plain" in shape else shape["tuple"]
        for block in (self._item(block)["inner"]["impl"] for block in inner["impls"]):
            if block["trait"] is None:
                ids += block["items"]
        return [member for member in map(self._item, ids) if member]


def kind(item):
    return next(iter(item["inner"]))


def use_declarations(paths):
    """Rust source that compiles only if every path exists, with one declaration for each module."""
    modules = {}
    for path in sorted(paths):
        module, name = path.rsplit("::", 1)
        modules.setdefault(module, []).append(f"{name} as _")
    return "".join(wrap(f"use {module}::{{{', '.join(names)}}};") for module, names in modules.items())


def wrap(line):
    # A no-break space keeps `name as _` on one line.
    lines = textwrap.wrap(line.replace(" as _", "\xa0as\xa0_"), 120, subsequent_indent="    ", break_long_words=False)
    return "\n".join(lines).replace("\xa0", " ") + "\n"
