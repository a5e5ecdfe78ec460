"""Advice is fitted to the command or the Python function that the user called."""

import pytest

from glasslog_host.advice import CommandInterface, FunctionInterface, choose_advice, python_interface, running_command
from glasslog_host.errors import OperatingError, refuse

COMMAND = CommandInterface("verify", frozenset(("--log", "--partial")))


def function(*, log: str | None = None, partial: bool = False, cache: bool = True, one_in: int = 1): ...


@pytest.mark.parametrize(
    ("advice", "fitted"),
    [
        ("add --partial", "add --partial"),
        ("copy the file, or add --follow-links for links", "copy the file"),
        ("add --node; or search with --log ADDRESS", "search with --log ADDRESS"),
        ("add --node; then repeat it", "see `glasslog verify --help`"),
        ("re-save it; `glasslog attest model --as-files` attests it", None),
        ("compare them: glasslog log compare A B --policy 'a; b', where A is a log", None),
        ("clone it with `git clone --config core.autocrlf=false URL`", None),
        ("pip install --force-reinstall numpy", None),
        ("rename '--weird; name' and ./--other", None),
        (
            "use --separator ';'",
            (
                "convert the data to JSON Lines in UTF-8; or, to attest it as it is, "
                "use `glasslog attest dataset --separator ';'`"
            ),
        ),
    ],
)
def test_a_command_keeps_the_clauses_that_it_has_options_for(advice, fitted):
    once = choose_advice(advice, "VERIFY-02", COMMAND)
    assert once == (fitted or advice)
    assert choose_advice(once, "VERIFY-02", COMMAND) == once


@pytest.mark.parametrize(
    ("advice", "fitted"),
    [
        ("add --partial to accept it", "add `partial=True` to accept it"),
        ("search with --log ADDRESS, or add --json", "search with `log=ADDRESS`"),
        ("give --log a folder", "give `log` a folder"),
        ("leave out --log", "leave out `log`"),
        ("add --no-cache or --one-in 16.", "add `cache=False` or `one_in=16`."),
        ("add --format csv", "add `options=ReadOptions(format='csv')`"),
        ("choose with --format", "choose with `options=ReadOptions(format=…)`"),
        ("add --json", "see help(glasslog.function)"),
    ],
)
def test_a_function_names_its_arguments(advice, fitted):
    interface = FunctionInterface(function, {"--format": "options=ReadOptions(format={})"})
    assert choose_advice(advice, "VERIFY-02", interface) == fitted


def test_the_outermost_interface_decides():
    @python_interface()
    def inner(*, policy=None, log=None):
        refuse("VERIFY-06", "--log is empty", "add --policy FILE, or add --log ADDRESS")

    @python_interface()
    def outer(*, policy=None):
        inner()

    with pytest.raises(OperatingError, match=r"`log` is empty\. Next: add `policy=FILE`, or add `log=ADDRESS`$"):
        inner()
    with pytest.raises(OperatingError, match=r"Next: add `policy=FILE`$"):
        outer()
    with running_command(COMMAND), pytest.raises(OperatingError, match=r"--log is empty\. Next: add --log ADDRESS$"):
        outer()
