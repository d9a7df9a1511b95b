"""Reads limits, error codes, metrics and alerts from the source files, without compiling them."""

import functools
import re
from collections import defaultdict
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
HTTP = "src/registry/server/http"
CODE = r'"([a-z][a-z0-9-]*)"'
# By their names in Rust's `http` crate.
STATUSES = {name: str(it.value) for name, it in HTTPStatus.__members__.items()} | {"PAYLOAD_TOO_LARGE": "413"}


class SourceError(Exception):
    """A source or a page needs an edit before the tables can be generated."""


def read(path: str | Path) -> str:
    return (ROOT / path).read_text(encoding="utf-8")


@functools.cache
def rust_files(directory: str) -> list[str]:
    paths = [path.relative_to(ROOT) for path in sorted((ROOT / directory).rglob("*.rs"))]
    texts = [read(path) for path in paths if "tests" not in path.with_suffix("").parts]
    return [re.split(r"#\[cfg\(test\)\]\n.*mod \w+ {", text)[0] for text in texts]


def source(*directories: str) -> str:
    """The Rust code under these directories, without tests."""
    return "\n".join(text for directory in directories for text in rust_files(directory))


def find(pattern: str, text: str, what: str) -> str:
    if match := re.search(pattern, text, re.DOTALL):
        return match[1]
    raise SourceError(f"cannot find {what}")


def enum_body(name: str, directory: str) -> str:
    return find(rf"pub enum {name} {{(.*?)\n}}", source(directory), f"enum {name}")


def method(signature: str, code: str) -> str:
    return find(rf"fn {re.escape(signature)}[^\n]*(.*?)\n    }}", code, f"fn {signature}")


def arms(body: str, key: str, value: str) -> dict[str, list[str]]:
    """Maps each `key` in the patterns of a method's `match` to each `value` in their arms."""
    found = defaultdict[str, list[str]](list)
    for pattern, result in re.findall(r"^ {12}(\S.*?) => ({\n.*?\n {12}}|[^\n]*)", body, re.DOTALL | re.MULTILINE):
        for name in re.findall(key, pattern):
            found[name] += re.findall(value, result)
    return dict(found)


@functools.cache
def limits() -> str:
    return "\n".join(read(path) for path in sorted(ROOT.glob("src/*/*/limits.rs")))


def constant(name: str) -> int:
    values = set[int]()
    for expression in re.findall(rf"const {name}: \w+ =\s*([^;]+);", limits()):
        expression = re.sub(r"(?:\w+::)*\b([A-Z]\w+)", lambda it: str(constant(it[1])), expression)
        expression = re.sub(r" as \w+", "", expression).replace("/", "//")
        if not re.fullmatch(r"[\d\s_()+*/<-]+", expression):
            raise SourceError(f"{name} is not integer arithmetic")
        values.add(eval(f"({expression})"))
    if len(values) != 1:
        raise SourceError(f"{name} has {len(values)} values in the limits.rs files")
    return values.pop()


def exit_codes() -> set[str]:
    # `Exit::code` maps `Faulty` to 1.
    return {code for name, code in re.findall(r"(\w+) = (\d+),", enum_body("Exit", "src/cli")) if name != "Faulty"}


def by_code(path: str, by_variant: dict[str, list[str]]) -> dict[str, list[str]]:
    """Replaces the variants of the error type in `path` with their codes."""
    body = method("code(", read(path))
    for name, literal in re.findall(r'const (\w+): &str = ("[^"]*");', source("src/registry/rules/protocol")):
        body = re.sub(rf"\b{name}\b", literal, body)
    codes = arms(body, r"Self::(\w+)", CODE)
    return {code: values for variant, values in by_variant.items() for code in codes[variant]}


def admission_errors(path: str, value: str) -> dict[str, list[str]]:
    """What the conversion of `AdmissionError` in `path` gives each code."""
    body = find(r"impl From<AdmissionError> for Problem {(.*?)\n}", read(path), f"the conversion in {path}")
    return by_code("src/registry/rules/protocol/refusal.rs", arms(body, r"AdmissionError::(\w+)", value))


def http_statuses() -> dict[str, list[str]]:
    found = defaultdict(list, admission_errors(f"{HTTP}/problem.rs", r"StatusCode::(\w+)"))
    for status, code in re.findall(rf"::new\(\s*StatusCode::(\w+),\s*{CODE}", source("src")):
        found[code].append(status)
    for status, call in (("BAD_REQUEST", r"bad_request\("), ("NOT_FOUND", r'\bfound\([^\n"]*,')):
        for code in re.findall(rf"{call}\s*{CODE}", source(HTTP)):
            found[code].append(status)
    # These are ACME error types. The code `malformed` has no fixed status.
    del found["unauthorized"], found["malformed"]
    return {code: sorted(STATUSES[it] for it in statuses) for code, statuses in found.items()}


def error_codes() -> set[str]:
    methods = re.findall(r"fn code\(&self\) -> &'static str {(.*?)\n    }", source("src"), re.DOTALL)
    local = re.findall(rf"(?:Report::refused|Denial::new)\(\s*{CODE}", source("src/cli"))
    return {*re.findall(CODE, "".join(methods)), *local, *http_statuses()}


def acme_types() -> dict[str, list[str]]:
    path, kind = f"{HTTP}/acme/problem.rs", r'(?:, "|Self::(?!new))(\w+)'
    return arms(method("of_code(", read(path)), CODE, kind) | admission_errors(path, kind)


def rcodes() -> dict[str, list[str]]:
    path = "src/registry/rules/directory/update/fault.rs"
    return by_code(path, arms(method("rcode(", read(path)), r"Self::(\w+)", r"Rcode::(\w+)"))


@dataclass(frozen=True)
class Metric:
    kind: str
    labels: list[str]
    help: str


def kind_and_labels(value: str, function: str, file: str) -> tuple[str, list[str]]:
    """Interprets `value`, the last argument of a call to `register` in `function`."""
    if value.startswith("Gauges::plain"):
        return "gauge", []
    if value.startswith("Gauges::by"):
        return "gauge", [find(r'"(\w+)"', value, f"the label of {value}")]
    if value.startswith("Gauges::new"):
        pair = r'(?<!\w)\("(\w+)", '
        return "gauge", sorted(re.findall(pair, value) or re.findall(pair, function))
    name = find(r"(\w+)", value, "a metric")
    if value.startswith(f"{name}("):
        return kind_and_labels(find(rf"let {name} =.*?(Gauges::[^;]*)", function, f"closure {name}"), function, file)
    kind = find(rf"\b{name}(?::| =)[^\n]*(Counter|Histogram)", file, f"the metric type of {value}")
    labels = "".join(re.findall(rf"\b{name}\.get_or_create\(&\[(.*)", file))
    return kind.lower(), re.findall(r'(?<!\w)\("(\w+)", ', labels)


def metrics() -> dict[str, Metric]:
    """The registry's metrics in source order. A monitoring test compares the result with a running replica."""
    found: dict[str, Metric] = {}
    for file in rust_files("src/engine/runtime") + rust_files("src/registry"):
        for function in file.split("fn ") if "prometheus_client" in file else []:
            calls = re.findall(r'\.register\(\s*"(\w+)",\s*"([^"]+)",\s*([^;]+)', function)
            if loop := re.search(r"\.register\(name, help, ([^;]+)", function):
                calls += [(*row, loop[1]) for row in re.findall(r' \(\s*"(\w+)",\s*"([^"]+)",', function)]
            for name, text, value in calls:
                kind, labels = kind_and_labels(value, function, file)
                name = "torrens_" + name.removeprefix("torrens_") + ("_total" if kind == "counter" else "")
                metric = Metric(kind, labels, re.sub(r"\\\n *", "", text))
                if name in found and found[name] != metric:
                    raise SourceError(f"{name} is registered in two different ways")
                found[name] = metric
    return found


def limit_labels() -> set[str]:
    counted = find(r"\nlimits! {(.*?)}", read("src/engine/core/throttle/rejections.rs"), "the counted limits")
    of_links = find(r"rejections\(\)\.chain\(\[(.*?)\]", source("src/registry/server"), "the limits of links")
    return set(re.findall(r'"(\w+)"', counted + of_links))


@dataclass(frozen=True)
class Alert:
    duration: str
    severity: str


def alerts() -> dict[str, Alert]:
    found = {}
    for rule in read("deploy/prometheus/torrens.rules.yml").split("- alert: ")[1:]:
        name, duration = rule.split()[0], re.search(r"\n +for: (\w+)", rule)
        found[name] = Alert(duration[1] if duration else "0m", find(r"severity: (\w+)", rule, f"{name}'s severity"))
    return found
