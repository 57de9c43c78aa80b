"""Prints the uses of a release's Rust API that released_api.py compiles.

    python3 .ci/record_api.py CHECKOUT > .ci/released-api/RELEASE.uses

It leaves out hidden items, internal crates and the uses that an earlier record has.
It reads rustdoc's unstable JSON output, so it needs Rust 1.95. A use that does not compile against the
release itself is reported and left out, for example if its signature has a type without a public name.
"""

import json
import os
import re
import subprocess
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from released_api import RECORDS, compile_errors, libraries

Json = Any
INTERNAL = "This crate is internal"
# The derived helpers of these traits change with the compiler, or cannot be named.
UNSTABLE_TRAITS = {
    "StructuralPartialEq",
    "Freeze",
    "UnsafeUnpin",
    "TrivialClone",
    "UnwindSafe",
    "RefUnwindSafe",
    "Drop",
}


def variant(value: Json) -> tuple[str, Json]:
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def joined(parts: Iterable[str], before: str = "", after: str = "") -> str:
    text = ",".join(parts)
    return f"{before}{text}{after}" if text else ""


class Renderer:
    """Writes the types of one crate as Rust. A path stays in «» until its public name is known."""

    def __init__(self, crate: Json, own_type: str = "Self") -> None:
        self.crate = crate
        self.own_type = own_type
        self.elided = "'_"

    def path(self, path: Json) -> str:
        known = self.crate["paths"].get(str(path["id"]), {"path": ["unnamed"]})
        return f"«{'::'.join(known['path'])}»{self.arguments(path['args'])}"

    def lifetime(self, name: str | None) -> str:
        return self.elided if name in (None, "'_") else str(name)

    def arguments(self, arguments: Json) -> str:
        if arguments is None:
            return ""
        kind, value = variant(arguments)
        if kind == "parenthesized":
            return Renderer(self.crate, self.own_type).call(value["inputs"], value["output"])
        parts = []
        for kind, it in map(variant, value["args"]):
            parts.append(self.type(it) if kind == "type" else self.lifetime(it) if kind == "lifetime" else it["expr"])
        for it in value["constraints"]:
            kind, to = variant(it["binding"])
            parts.append(it["name"] + (f"={self.type(to['type'])}" if kind == "equality" else f":{self.bounds(to)}"))
        return joined(parts, "<", ">")

    def call(self, inputs: list[Json], output: Json) -> str:
        return f"({joined(map(self.type, inputs))})" + (f"->{self.type(output)}" if output else "")

    def bounds(self, bounds: list[Json]) -> str:
        parts = []
        for kind, it in map(variant, bounds):
            if kind == "trait_bound":
                prefix = joined((param["name"] for param in it["generic_params"]), "for<", "> ")
                parts.append(prefix + ("?" if it["modifier"] == "maybe" else "") + self.path(it["trait"]))
            elif kind == "outlives":
                parts.append(self.lifetime(it))
        return "+".join(parts)

    def type(self, value: Json) -> str:
        kind, it = variant(value)
        if kind == "resolved_path":
            return self.path(it)
        if kind in ("generic", "primitive"):
            return {"Self": self.own_type, "never": "!"}.get(it, str(it))
        if kind == "borrowed_ref":
            target = self.type(it["type"])
            target = f"({target})" if target.startswith(("dyn ", "impl ")) else target
            return f"&{self.lifetime(it['lifetime'])} {'mut ' * it['is_mutable']}{target}".replace("&'_ ", "&")
        if kind == "tuple":
            return f"({joined(map(self.type, it), after=',')})"
        if kind == "slice":
            return f"[{self.type(it)}]"
        if kind == "array":
            return f"[{self.type(it['type'])};{it['len']}]"
        if kind == "impl_trait":
            return f"impl {self.bounds(it)}"
        if kind == "dyn_trait":
            lifetime = [self.lifetime(it["lifetime"])] if it["lifetime"] else []
            return "dyn " + "+".join([self.path(one["trait"]) for one in it["traits"]] + lifetime)
        if kind == "function_pointer":
            inputs = [of for _, of in it["sig"]["inputs"]]
            return "fn" + Renderer(self.crate, self.own_type).call(inputs, it["sig"]["output"])
        if kind == "qualified_path":
            return f"<{self.type(it['self_type'])}>::{it['name']}".replace("<Self>", "Self")
        raise ValueError(f"unsupported type: {value}")

    def generics(self, *scopes: Json, lifetime: str = "") -> tuple[str, str]:
        """Returns the parameters and the `where` clause of nested scopes."""
        params = [lifetime] if lifetime else []
        clauses = []
        for scope in scopes:
            for param in scope["params"]:
                kind, it = variant(param["kind"])
                if kind == "lifetime":
                    params.insert(0, param["name"])
                elif kind == "const":
                    params.append(f"const {param['name']}:{self.type(it['type'])}")
                elif not it["is_synthetic"]:
                    params.append(f"{param['name']}:{self.bounds(it['bounds'])}".rstrip(":"))
            for kind, it in map(variant, scope["where_predicates"]):
                if kind == "bound_predicate":
                    clauses.append(f"{self.type(it['type'])}:{self.bounds(it['bounds'])}")
        return joined(params, "<", ">"), joined(clauses, " where ")

    def function(self, path: str, function: Json, *outer: Json) -> str:
        inputs = function["sig"]["inputs"]
        types = [self.type(of) for _, of in inputs]
        # The wrapper has no `self` parameter, from which an elided lifetime could come.
        if inputs and inputs[0][0] == "self" and types[0].startswith("&") and not types[0].startswith("&'"):
            types[0] = f"&'s {types[0][1:]}"
            self.elided = "'s"
        output = self.type(function["sig"]["output"]) if function["sig"]["output"] else ""
        self.elided = "'_"
        has_lifetime = bool(types) and types[0].startswith("&'s ")
        params, clause = self.generics(*outer, function["generics"], lifetime="'s" * has_lifetime)
        named = [it["name"] for it in function["generics"]["params"] if re.fullmatch(r"\w+", it["name"])]
        call = f"{path}{joined(named, '::<', '>')}({joined(f'a{index}' for index in range(len(types)))})"
        header = function["header"]
        arguments = joined(f"a{index}:{of}" for index, of in enumerate(types))
        return (
            f"{'const ' * header['is_const']}{'async ' * header['is_async']}fn f{params}({arguments})"
            f"{'->' * bool(output)}{output}{clause}{{{call}{'.await' * header['is_async']}}}"
        )


def members(crate: Json, ids: list[int | None]) -> list[Json]:
    return [crate["index"][str(it)] for it in ids if it is not None]


def pattern(renderer: Renderer, path: str, item: Json, is_open: bool = False) -> tuple[str, str]:
    """Returns a pattern for a struct or a variant, and statements that check the types of its fields."""
    kind, it = variant(variant(item["inner"])[1]["kind"])
    ids = [] if it is None else it if kind == "tuple" else it["fields"]
    is_open |= "non_exhaustive" in item["attrs"] or None in ids or (isinstance(it, dict) and it["has_stripped_fields"])
    fields = members(renderer.crate, ids)
    bindings = [f"{field['name']}:b{index}" for index, field in enumerate(fields)]
    types = [renderer.type(field["inner"]["struct_field"]) for field in fields]
    checks = "".join(f"let _:&{of}=b{index};" for index, of in enumerate(types))
    # Other code can write `Name` or `Name(..)` only while the kind stays the same.
    if not is_open and it is None:
        return path, ""
    if not is_open and kind == "tuple":
        return f"{path}({joined(f'b{index}' for index in range(len(fields)))})", checks
    return f"{path}{{{joined(bindings + ['..'] * is_open)}}}", checks


def uses_of_impls(crate: Json, impls: list[Json]) -> Iterator[str]:
    traits: dict[tuple[str, str, str], list[str]] = {}
    for impl in (it["inner"]["impl"] for it in impls):
        if impl["blanket_impl"] or impl["is_negative"]:
            continue
        own_type = Renderer(crate).type(impl["for"])
        renderer = Renderer(crate, own_type)
        params, clause = renderer.generics(impl["generics"])
        if impl["trait"] is None:
            for member in members(crate, impl["items"]):
                kind, it = variant(member["inner"])
                path = f"<{own_type}>::{member['name']}"
                if kind == "function":
                    yield renderer.function(path, it, impl["generics"])
                else:
                    yield f"fn f{params}(){clause}{{let _:{renderer.type(it['type'])}={path};}}"
        elif impl["trait"]["path"] not in UNSTABLE_TRAITS and not re.search(
            "[&']", bound := renderer.path(impl["trait"])
        ):
            traits.setdefault((own_type, params, clause), []).append(bound)
    for (own_type, params, clause), bounds in traits.items():
        yield f"fn g<T:{'+'.join(sorted(bounds))}>(){{}}fn f{params}(){clause}{{g::<{own_type}>()}}"


def uses_of_trait(crate: Json, path: str, trait: Json) -> Iterator[str]:
    renderer = Renderer(crate)
    body = ""
    for member in members(crate, trait["items"]):
        kind, it = variant(member["inner"])
        if kind == "assoc_type":
            body += f"type {member['name']}=«alloc::string::String»;"
        elif kind == "function" and not it["has_body"]:
            params, clause = renderer.generics(it["generics"])
            inputs = [f"{'self' if name == 'self' else '_'}:{renderer.type(of)}" for name, of in it["sig"]["inputs"]]
            output = f"->{renderer.type(it['sig']['output'])}" if it["sig"]["output"] else ""
            body += f"fn {member['name']}{params}({joined(inputs)}){output}{clause}{{loop{{}}}}"
        elif kind == "function":
            yield f"fn f<T:{path}>(){{let _=T::{member['name']};}}"
    yield f"#[derive(Clone,Debug)]struct S;impl {path} for S{{{body}}}"


def uses_of(crate: Json, path: str, item: Json) -> Iterator[str]:
    kind, it = variant(item["inner"])
    renderer = Renderer(crate)
    if kind == "function":
        yield renderer.function(path, it)
    elif kind in ("constant", "static"):
        yield f"fn f(){{let _:&{renderer.type(it['type'])}=&{path};}}"
    elif kind == "trait":
        yield from uses_of_trait(crate, path, it)
    elif kind in ("struct", "enum", "type_alias"):
        params, clause = renderer.generics(it["generics"])
        renderer.own_type = path + joined((param["name"] for param in it["generics"]["params"]), "<", ">")
        start = f"fn f{params}(a:&{renderer.own_type}){clause}"
        if kind == "type_alias":
            yield f"{start}{{let _:&({renderer.type(it['type'])})=a;}}"
            return
        if kind == "struct":
            arms = [pattern(renderer, path, item)]
        else:
            arms = [pattern(renderer, f"E::{one['name']}", one) for one in members(crate, it["variants"])]
            arms += [("_", "")] * ("non_exhaustive" in item["attrs"] or it["has_stripped_variants"])
        cases = "".join(f"{case}=>{{{checks}}}" for case, checks in arms)
        yield f"{f'use {path} as E;' * (kind == 'enum')}{start}{{match a{{{cases}}}}}"
        yield from uses_of_impls(crate, members(crate, it["impls"]))


def is_internal(crate: Json) -> bool:
    return INTERNAL in " ".join((crate["index"][str(crate["root"])]["docs"] or "").split())


def exported(crates: dict[str, Json]) -> Iterator[tuple[str, str, Json, Json]]:
    """Yields each public path, with the defining path, crate and item. Shorter paths come first."""
    defined = {
        ("::".join(it["path"]), it["kind"]): (crate, crate["index"][key])
        for crate in crates.values()
        for key, it in crate["paths"].items()
        if it["crate_id"] == 0 and key in crate["index"]
    }
    pending = deque((name, crate, crate["index"][str(crate["root"])]) for name, crate in sorted(crates.items()))
    # An item of an internal crate counts only under a path that another crate gives it.
    pending = deque(root for root in pending if not is_internal(root[1]))
    while pending:
        prefix, crate, module = pending.popleft()
        for item in members(crate, module["inner"]["module"]["items"]):
            use = item["inner"].get("use")
            key = str(use["id"] if use else item["id"])
            summary = crate["paths"].get(key, {"path": [], "kind": ""})
            origin = "::".join(summary["path"])
            owner, target = (crate, crate["index"].get(key))
            if target is None or target["crate_id"] != 0:
                owner, target = defined.get((origin, summary["kind"]), (crate, None))
            path = prefix if use and use["is_glob"] else f"{prefix}::{use['name'] if use else item['name']}"
            if target and "module" in target["inner"]:
                pending.append((path, owner, target))
            elif path != prefix:
                yield path, origin, owner, target


def main() -> None:
    checkout = Path(sys.argv[1])
    environment = os.environ | {"RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": "-Z unstable-options --output-format json"}
    command = ["cargo", "doc", "--workspace", "--lib", "--no-deps", "--locked", "--quiet"]
    subprocess.run(command, cwd=checkout, env=environment, check=True)
    crates = {file.stem: json.loads(file.read_text()) for file in checkout.glob("target/doc/*.json")}
    built = libraries(checkout, ["check", "--lib"])

    names: dict[str, str] = {}
    lines: list[str] = []
    for path, origin, crate, item in exported(crates):
        lines.append(f"use {path} as _;")
        if item and origin not in names:
            lines += uses_of(crate, path, item)
        names.setdefault(origin, path)

    # Rustdoc names a type of another library by its definition, which is often in a private module.
    foreign = sorted({name for line in lines for name in re.findall("«(.*?)»", line)} - names.keys())
    candidates = []
    for name in foreign:
        first, *modules, last = re.sub("^(alloc|core)::", "std::", name).split("::") if "::" in name else [name, name]
        candidates += [(name, "::".join([first, *modules[:count], last])) for count in range(len(modules), -1, -1)]
    errors = compile_errors([f"use {public};" for _, public in candidates], built)
    names |= {name: public for index, (name, public) in enumerate(candidates) if index not in errors}
    lines = sorted({re.sub("«(.*?)»", lambda found: names.get(found[1], "_"), line) for line in lines})

    # A supported type can implement a trait that only an internal crate can name.
    for name in (name for name, crate in crates.items() if is_internal(crate)):
        lines = [re.sub(rf"\+({name}::[\w:]+|[\w:]+<{name}::[\w:]+>)", "", line) for line in lines]

    # The compiler checks types only after all names resolve.
    while errors := compile_errors(lines, built):
        for index, error in sorted(errors.items()):
            print(f"left out: {error}: {lines[index]}", file=sys.stderr)
        lines = [line for index, line in enumerate(lines) if index not in errors]
    recorded = {line for record in RECORDS.glob("*.uses") for line in record.read_text().splitlines()}
    print("\n".join(line for line in lines if line not in recorded))


if __name__ == "__main__":
    main()
