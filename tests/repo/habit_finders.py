"""Find four habits that old code has and that new code must not repeat. ``habit_record.py`` counts them."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from pathlib import Path

from citations import list_statements, read_comments

from glasslog.codes import list_families

SOURCE_FOLDERS = ("protocol", "node")
TEST_FOLDER = "tests"

# An error code or the start of one: FILE-01, FILE-0, FILE- or FILE.
ERROR_CODE = re.compile(r"(?P<family>[A-Z][A-Z0-9]+)(?P<number>-\d*)?")
ERROR_FAMILIES = {*list_families(), "AUDIT"}  # the audit's rules are not in the table of error codes
# Visiting every expression is the slowest step, so it is skipped for a module that does not match this.
MAY_TEST_CODES = re.compile(r"""(?:\b|_)code\b|["'][A-Z][A-Z0-9]+-\d*["']""")
FIVE_WORDS = re.compile(r"(?:[A-Za-z']+[,:;]? +){4}[A-Za-z']+")
SKIP_DIRECTIVE = re.compile(r"#\s*fmt:\s*skip\b")
OFF_DIRECTIVE = re.compile(r"#\s*(?:fmt:\s*off|yapf:\s*disable)\b")
ANY = r"(?:\w+\.)?Any"
UNCHECKED_TYPE = re.compile(rf"(?:.+ \| )?{ANY}(?: \| .+)?|(?:\w+\.)?Optional\[{ANY}\]")
COLLECTION_TYPES = {"frozenset", "set", "tuple", "list"}

Function = ast.FunctionDef | ast.AsyncFunctionDef


class Habit(Enum):
    """A habit. The value is the name of its table in the record."""

    CODE_BRANCH = "branches-on-error-code-text"
    QUOTED_PROSE = "assertions-that-quote-prose"
    FORMATTER_SUPPRESSION = "formatter-suppressions"
    UNTYPED_KEYWORDS = "untyped-keyword-arguments"


@dataclass(frozen=True)
class Case:
    """One occurrence of a habit. ``function`` is the qualified name of a function with untyped keyword arguments."""

    habit: Habit
    file: str
    line: int
    excerpt: str
    function: str | None = None

    def __str__(self) -> str:
        return f"{self.file}:{self.line}: {self.excerpt}"


@dataclass
class Module:
    """A Python file, which is parsed at most once however many checks read it. ``file`` is relative to ``root``."""

    root: Path
    file: str
    text: str

    @classmethod
    def read(cls, root: Path, path: Path) -> Module:
        return cls(root, path.relative_to(root).as_posix(), path.read_text(encoding="utf-8"))

    @property
    def folder(self) -> str:
        """The top-level folder that contains the module."""
        return self.file.partition("/")[0]

    @cached_property
    def tree(self) -> ast.Module:
        return ast.parse(self.text, self.file)

    @cached_property
    def statements(self) -> list[ast.AST]:
        """All statements, including nested ones."""
        return list(list_statements(self.tree))

    @cached_property
    def constants(self) -> dict[str, list[str]]:
        """The strings of each value that is assigned at module level, by name."""
        texts: dict[str, list[str]] = {}
        for statement in self.tree.body:
            match statement:
                case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                    texts[name] = list_texts(value, texts)
                case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
                    for target, value in zip(targets, values, strict=False):
                        texts[ast.unparse(target)] = list_texts(value, texts)
        return texts

    @cached_property
    def imports(self) -> dict[str, str]:
        """The dotted name of everything that the module imports with ``from``, by its local name."""
        return {
            alias.asname or alias.name: f"{statement.module}.{alias.name}"
            for statement in self.statements
            if isinstance(statement, ast.ImportFrom)
            for alias in statement.names
        }

    def make_case(self, habit: Habit, line: int, function: str | None = None) -> Case:
        excerpt = self.text.split("\n", line)[line - 1].strip()
        return Case(habit, self.file, line, excerpt, function)


def read_modules(root: Path, *folders: str) -> Iterator[Module]:
    """Yield the modules below some folders one by one, because all their syntax trees together need much memory."""
    for folder in folders:
        for path in sorted((root / folder).rglob("*.py")):
            if "node_modules" not in path.parts:
                yield Module.read(root, path)


def find_habits(module: Module) -> list[Case]:
    """Return the cases in a module. Quoted prose is a habit of tests, and the other three are habits of source code."""
    if module.folder == TEST_FOLDER:
        return list(find_quoted_prose(module))
    if module.folder in SOURCE_FOLDERS:
        return [*find_code_branches(module), *find_formatter_suppressions(module), *find_untyped_keywords(module)]
    return []


def find_code_branches(module: Module) -> Iterator[Case]:
    """Yield each place that tests an error code against text. A test against an enumeration's members is fine."""
    if not MAY_TEST_CODES.search(module.text):
        return
    for node in ast.walk(module.tree):
        operands = list_tested_operands(node)
        if operands and is_code_against_text(module, operands):
            yield module.make_case(Habit.CODE_BRANCH, node.lineno)


def list_tested_operands(node: ast.AST) -> list[ast.AST]:
    """Return the expressions that a comparison, prefix test, ``match`` or table look-up tests against each other."""
    if not isinstance(node, ast.Compare | ast.Call | ast.Match | ast.Subscript):
        return []  # most nodes; this is quicker than trying every pattern below
    match node:
        case ast.Compare(left, _, comparators):
            return [left, *comparators]
        case ast.Call(ast.Attribute(tested, "startswith" | "endswith"), [affix, *_]):
            return [tested, affix]
        case ast.Call(ast.Attribute(ast.Name("re"), "match" | "fullmatch" | "search"), [pattern, tested, *_]):
            return [tested, pattern]
        case ast.Match(subject, cases):
            patterns = [pattern for case in cases for pattern in ast.walk(case.pattern)]
            return [subject, *(pattern.value for pattern in patterns if isinstance(pattern, ast.MatchValue))]
        case ast.Call(ast.Attribute(table, "get"), [key, *_]) | ast.Subscript(table, key) if is_code_attribute(key):
            return [key, table]
    return []


def is_code_against_text(module: Module, operands: list[ast.AST]) -> bool:
    """Return whether some operands that are tested against each other are a code and a text."""
    parts = [part for operand in operands for part in ast.walk(operand)]
    has_code_attribute = any(map(is_code_attribute, parts))
    has_code_variable = any(isinstance(operand, ast.Name) and operand.id == "code" for operand in operands)
    texts = [text for operand in operands for text in list_texts(operand, module.constants)]
    if has_code_attribute or has_code_variable:  # only then is it worth parsing another module
        texts += [text for part in parts for text in list_imported_texts(module, part)]
    if has_code_attribute:  # it also holds the codes of reasons, such as "no-run", so any text counts
        return bool(texts)
    # A variable called `code` may be a country code or an opcode, so the text has to look like an error code.
    return any(is_error_code(text, accept_family=has_code_variable) for text in texts)


def is_code_attribute(node: ast.AST) -> bool:
    return isinstance(node, ast.Attribute) and node.attr == "code"


def is_error_code(text: str, *, accept_family: bool) -> bool:
    """Return whether a text is the start of one of our error codes, and not a name such as SHA-256."""
    found = ERROR_CODE.fullmatch(text)
    if found is None or found["family"] not in ERROR_FAMILIES:
        return False
    return accept_family or found["number"] is not None


def list_texts(node: ast.AST | None, constants: dict[str, list[str]]) -> list[str]:
    """Return the strings that an expression stands for: itself, its elements or its keys, also through constants."""
    match node:
        case ast.Constant(str(text)):
            return [text]
        case ast.Tuple(parts) | ast.List(parts) | ast.Set(parts) | ast.Dict(parts):
            return [text for part in parts for text in list_texts(part, constants)]
        case ast.Call(ast.Name(name), [elements]) if name in COLLECTION_TYPES:
            return list_texts(elements, constants)
        case ast.Starred(elements):
            return list_texts(elements, constants)
        case ast.BinOp(left, ast.Add() | ast.BitOr(), right):
            return [*list_texts(left, constants), *list_texts(right, constants)]
        case ast.Name(name) if name.isupper():
            return constants.get(name, [])
    return []


def list_imported_texts(module: Module, node: ast.AST) -> list[str]:
    """Return the strings of a constant that another of our modules defines, if the expression names one."""
    match node:
        case ast.Name(name) if name in module.imports:
            owner, _, constant = module.imports[name].rpartition(".")
        case ast.Attribute(ast.Name(name), constant) if name in module.imports:
            owner = module.imports[name]
        case _:
            return []
    if not constant.isupper():
        return []
    for folder in SOURCE_FOLDERS:
        stem = module.root.joinpath(folder, *owner.split("."))
        for path in (stem.with_suffix(".py"), stem / "__init__.py"):
            if path.is_file():
                return Module.read(module.root, path).constants.get(constant, [])
    return []


def find_quoted_prose(module: Module) -> Iterator[Case]:
    """Yield each ``assert``, ``pytest.raises`` and ``pytest.warns`` that quotes five or more words in a row."""
    for statement in module.statements:
        for line, expected in list_expectations(statement):
            strings = [node.value for node in ast.walk(expected) if is_string(node)]
            if any(map(FIVE_WORDS.search, strings)):
                yield module.make_case(Habit.QUOTED_PROSE, line)


def list_expectations(statement: ast.AST) -> Iterator[tuple[int, ast.expr]]:
    """Yield the line and expression of what a statement asserts. The message of an ``assert`` is not part of that."""
    if isinstance(statement, ast.Assert):
        yield statement.lineno, statement.test
    elif isinstance(statement, ast.With):
        for item in statement.items:
            match item.context_expr:
                case ast.Call(ast.Attribute(ast.Name("pytest"), "raises" | "warns"), _, keywords):
                    yield from ((keyword.lineno, keyword.value) for keyword in keywords if keyword.arg == "match")


def is_string(node: ast.AST) -> bool:
    return isinstance(node, ast.Constant) and isinstance(node.value, str)


def find_formatter_suppressions(module: Module) -> Iterator[Case]:
    """Yield each comment that turns the formatter off, except at the end of a table: a module-level assignment."""
    if "fmt:" not in module.text and "yapf:" not in module.text:
        return
    tables = [statement for statement in module.tree.body if isinstance(statement, ast.Assign | ast.AnnAssign)]
    table_ends = {table.end_lineno for table in tables}
    for line, comment in read_comments(module.text):
        if OFF_DIRECTIVE.search(comment) or (SKIP_DIRECTIVE.search(comment) and line not in table_ends):
            yield module.make_case(Habit.FORMATTER_SUPPRESSION, line)


def find_untyped_keywords(module: Module) -> Iterator[Case]:
    """Yield each function whose ``**keywords`` no type checker checks, whether or not a framework dictates them."""
    for function in module.statements:
        if isinstance(function, Function) and (keywords := function.args.kwarg) and is_unchecked(keywords.annotation):
            yield module.make_case(Habit.UNTYPED_KEYWORDS, keywords.lineno, qualify_name(module, function))


def is_unchecked(annotation: ast.expr | None) -> bool:
    if annotation is None:
        return True
    spelling = annotation.value if is_string(annotation) else ast.unparse(annotation)
    return UNCHECKED_TYPE.fullmatch(spelling) is not None


def qualify_name(module: Module, function: Function) -> str:
    """Return a function's name after the names of the classes and functions that contain it, joined by dots."""
    scopes = [statement for statement in module.statements if isinstance(statement, Function | ast.ClassDef)]
    return ".".join(scope.name for scope in scopes if scope.lineno <= function.lineno <= scope.end_lineno)
