"""Builds the manual with mdBook: book.py PROGRAMS_DIRECTORY OUTPUT_DIRECTORY

The pages keep their places in the repository, so that their links work in both. The reference of commands and
options is made from the programs' own help and the documented configuration files.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PROGRAMS = ("coffer", "cofferd", "coffer-admin")
LINK = re.compile(r"(?<=\]\()(?!\w+:|#)[^)#]+")

# Without the preprocessor `index`, which renames README.md but not the links to it.
SETTINGS = """
[book]
title = "Coffer"
[build]
create-missing = false
use-default-preprocessors = false
[output.html.fold]
enable = true
"""


def command_sections(program: Path, words: list[str], inherited: set[str]) -> Iterator[str]:
    """The help of a command, without the options that its parent has, and then that of its subcommands."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("COFFER_")}
    text = subprocess.check_output([program, *words, "--help"], env=environment, text=True)
    parts = [part.rstrip() for part in re.split(r"\n(?=\S.*:\n| {2,6}-)", text)]
    options = {part for part in parts if part.lstrip().startswith("-")}
    own = "\n\n".join(part for part in parts if part not in inherited)
    # Headings whose options are all inherited.
    own = re.sub(r"(?m)^\S.*:(\n\n(?=\S)|\Z)", "", own).rstrip()
    yield f"{'#' * min(len(words) + 1, 3)} {' '.join([program.name, *words])}\n\n```text\n{own}\n```\n"
    listing = re.search(r"^Commands:\n((?:  .*\n)+)", text, re.MULTILINE)
    for name in re.findall(r"^  (\S+)", listing[1] if listing else "", re.MULTILINE):
        if name != "help":
            yield from command_sections(program, [*words, name], inherited | options)


def generated_pages(programs: Path) -> dict[str, str]:
    """The texts by their titles."""
    pages = {
        f"Commands of {name}": "\n".join(command_sections(programs / name, [], set())) for name in PROGRAMS
    }
    for name in ("cofferd", "coffer-admin"):
        title = f"Options of {name}"
        pages[title] = f"# {title}\n\n```toml\n{(ROOT / f'config/{name}.toml').read_text()}```\n"
    return pages


def copy_page(page: Path, source: Path) -> None:
    """Copies a page, and the files other than pages that it links."""
    linked = [(page.parent / link).resolve() for link in LINK.findall(page.read_text())]
    for file in [page, *(file for file in linked if file.is_file() and file.suffix != ".md")]:
        copy = source / file.relative_to(ROOT)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)


def lay_out(source: Path, programs: Path) -> None:
    summary = LINK.sub(
        lambda link: os.path.normpath(f"docs/{link[0]}"), (ROOT / "docs/SUMMARY.md").read_text()
    )
    codes = "".join(
        f"  - [{page.stem}](docs/help/{page.name})\n" for page in sorted(ROOT.glob("docs/help/CK*"))
    )
    summary = summary.replace("(docs/help/README.md)\n", f"(docs/help/README.md)\n{codes}")
    summary += "\n- [Contents](docs/SUMMARY.md)\n"
    for page in LINK.findall(summary):
        copy_page(ROOT / page, source)
    entries = ""
    for title, text in generated_pages(programs).items():
        name = f"{title.lower().replace(' ', '-')}.md"
        (source / name).write_text(text)
        entries += f"- [{title}]({name})\n"
    (source / "SUMMARY.md").write_text(summary.replace("- [Key commands]", f"{entries}- [Key commands]"))


def main() -> None:
    programs, output = (Path(argument).resolve() for argument in sys.argv[1:])
    with tempfile.TemporaryDirectory() as directory:
        (Path(directory) / "book.toml").write_text(SETTINGS)
        lay_out(Path(directory) / "src", programs)
        subprocess.run(["mdbook", "build", directory, "--dest-dir", output], check=True)
    print(f"open {output / 'index.html'}")


if __name__ == "__main__":
    main()
