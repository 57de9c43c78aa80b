"""An mdBook preprocessor that adapts links which are written for the repository.

A link that leaves docs/ points below BOOK_SOURCE_URL, by default into the local checkout.
The build fails if a page is missing from SUMMARY.md, because mdBook would silently omit it.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent
SOURCE_URL = os.environ.get("BOOK_SOURCE_URL", DOCS.parent.as_uri()).rstrip("/")
RELATIVE_LINK = re.compile(r"(?<=\]\()([^)#:\s]+)(#[^)]*)?(?=\))")


def chapters(items: list[Any]) -> Iterator[dict[str, Any]]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def rewrite_links(page: Path, text: str) -> str:
    def rewrite(link: re.Match[str]) -> str:
        path, anchor = link.groups("")
        target = (page.parent / path).resolve()
        if not target.is_relative_to(DOCS) or target.is_dir():
            return f"{SOURCE_URL}/{target.relative_to(DOCS.parent).as_posix()}{anchor}"
        if target.name == "SUMMARY.md":
            return path.replace("SUMMARY.md", "toc.html")
        return path.replace("README.md", "index.md") + anchor

    return RELATIVE_LINK.sub(rewrite, text)


def main() -> None:
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin)
    unlisted = set(DOCS.rglob("*.md")) - {DOCS / "SUMMARY.md"}
    for chapter in chapters(book["items"]):
        page = DOCS / chapter["source_path"]
        unlisted.discard(page)
        chapter["content"] = rewrite_links(page, chapter["content"])
    if unlisted:
        sys.exit(f"add these pages to SUMMARY.md: {', '.join(sorted(map(str, unlisted)))}")
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
