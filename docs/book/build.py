"""Builds the manual with mdBook and checks the site's links. Usage: build.py OUTPUT_DIRECTORY

The table of contents follows docs/README.md. Source files that the pages link to are published as plain text.
docs/redirects.txt keeps the paths of earlier releases working.
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from functools import cache, partial
from html import unescape
from pathlib import Path
from urllib.parse import unquote, urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
INDEX = ROOT / "docs/README.md"
# The first two alternatives skip code.
LINK = re.compile(r"```.*?```|`[^`]*`|\]\((?!\w+:)([^)#\s]+)", re.DOTALL)
SHOWN_BY_BROWSERS = (".png", ".svg", ".json", ".txt")


class Sources:
    """mdBook's input: the pages and every file that they link to, in the layout of the repository."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._pages = [ROOT / "README.md", INDEX]

    def write(self) -> None:
        # The list grows as links are found.
        for page in self._pages:
            self._copy_of(page).write_text(LINK.sub(partial(self._publish, page), page.read_text()))
        (self._directory / "SUMMARY.md").write_text("\n".join(self._contents()) + "\n")

    def _copy_of(self, path: Path, suffix: str = "") -> Path:
        copy = self._directory / f"{path.relative_to(ROOT)}{suffix}"
        copy.parent.mkdir(parents=True, exist_ok=True)
        return copy

    def _publish(self, page: Path, link: re.Match[str]) -> str:
        if link[1] is None:
            return link[0]
        target = (page.parent / link[1]).resolve()
        if not target.exists():
            sys.exit(f"{page}: broken link to {link[1]}")
        suffix = "" if target.suffix in (".md", *SHOWN_BY_BROWSERS) else ".txt"
        if target.is_dir():
            self._copy_of(target, suffix).write_text("".join(f"{it.name}\n" for it in sorted(target.iterdir())))
        elif target.suffix != ".md":
            shutil.copyfile(target, self._copy_of(target, suffix))
        elif target not in self._pages:
            self._pages.append(target)
        return link[0].rstrip("/") + suffix

    def _contents(self) -> Iterator[str]:
        yield "# Summary\n\n[Torrens](README.md)\n[All pages](docs/README.md)"
        unlisted = self._pages[2:]
        for heading, title, link in re.findall(r"^## (.*)|^\| \[(.*?)\]\((.*?)\)", INDEX.read_text(), re.MULTILINE):
            if heading:
                yield f"\n# {heading}\n"
            else:
                unlisted.remove(page := (INDEX.parent / link).resolve())
                yield f"- [{title}]({page.relative_to(ROOT)})"
        yield "\n# In the source tree\n"
        for page in unlisted:
            yield f"- [{page.read_text().splitlines()[0].lstrip('# ')}]({page.relative_to(ROOT)})"


def redirects() -> Iterator[str]:
    """A table for book.toml."""
    yield "\n[output.html.redirect]\n"
    for line in (ROOT / "docs/redirects.txt").read_text().splitlines():
        if not line.startswith("#"):
            old, new = line.replace(".md", ".html").split()
            yield f'"/docs/{old}" = "{new}"\n'


def mark_prose(cell: re.Match[str]) -> str:
    """Gives a class to a table cell with more than a few words, because CSS cannot select by length."""
    words = re.sub(r"<.*?>", "", cell[1]).split()
    return f'<td class="prose">{cell[1]}</td>' if len(words) > 5 else cell[0]


@cache
def attributes(page: Path, name: str) -> set[str]:
    return set(map(unescape, re.findall(rf'<\w[^<>]*? {name}="([^"]*)"', page.read_text())))


def broken_links(site: Path) -> Iterator[str]:
    for page in sorted(site.rglob("*.html")):
        for link in sorted(attributes(page, "href") | attributes(page, "src")):
            url = urlsplit(unquote(link))
            if url.scheme or url.path == "/":
                continue
            target = (page.parent / url.path).resolve() if url.path else page
            if not target.is_file() or (url.fragment and url.fragment not in attributes(target, "id")):
                yield f"{page.relative_to(site)}: broken link to {link}"


def main(output: Path) -> None:
    shutil.rmtree(output / "src", ignore_errors=True)
    Sources(output / "src").write()
    (output / "book.toml").write_text((HERE / "book.toml").read_text() + "".join(redirects()))
    shutil.copy(HERE / "manual.css", output)
    subprocess.run(["mdbook", "build", output], check=True)
    for page in (output / "html").rglob("*.html"):
        page.write_text(re.sub(r"<td>(.*?)</td>", mark_prose, page.read_text()))
    if broken := list(broken_links(output / "html")):
        sys.exit("\n".join(broken))
    print(f"Open {output / 'html/index.html'}")


if __name__ == "__main__":
    main(Path(sys.argv[1]).resolve())
