"""Call the Rust library through ctypes: each function is called by name, and takes and returns byte strings."""

from __future__ import annotations

import ctypes
import sys
from collections.abc import Iterable
from ctypes import POINTER, c_char_p, c_int, c_size_t, c_ssize_t, c_void_p, py_object
from pathlib import Path

type Bytes = bytes | bytearray | memoryview


class KernelError(RuntimeError):
    """The native extension was called wrongly or has a bug. Errors in user data never raise this."""


class _Span(ctypes.Structure):
    _fields_ = (("start", c_void_p), ("size", c_size_t))


class _Answer(ctypes.Structure):
    _fields_ = (("parts", POINTER(_Span)), ("count", c_size_t), ("failed", ctypes.c_bool))


class _View(ctypes.Structure):
    """The ``Py_buffer`` struct of Python's stable ABI, which lends an object's bytes without a copy."""

    _fields_ = (
        ("start", c_void_p),
        ("owner", c_void_p),
        ("size", c_ssize_t),
        ("item_size", c_ssize_t),
        ("read_only", c_int),
        ("dimensions", c_int),
        ("others", c_void_p * 5),
    )


_SUFFIX = {"darwin": ".dylib", "win32": ".dll"}.get(sys.platform, ".so")
_library = ctypes.CDLL(str(Path(__file__).with_name(f"native{_SUFFIX}")))
_call = ctypes.CFUNCTYPE(POINTER(_Answer), c_char_p, POINTER(_Span), c_size_t)(("glasslog_call", _library))
_free = ctypes.CFUNCTYPE(None, POINTER(_Answer))(("glasslog_free", _library))
_borrow = ctypes.PYFUNCTYPE(c_int, py_object, POINTER(_View), c_int)(("PyObject_GetBuffer", ctypes.pythonapi))
_give_back = ctypes.PYFUNCTYPE(None, POINTER(_View))(("PyBuffer_Release", ctypes.pythonapi))
_copy = ctypes.PYFUNCTYPE(py_object, c_void_p, c_ssize_t)(("PyBytes_FromStringAndSize", ctypes.pythonapi))


def call(name: str, *arguments: Bytes | int) -> list[bytes]:
    """Call a function of ``src/lib.rs`` by name; integers and flags are passed as 8 bytes.

    The arguments must not be modified during the call.

    Raises:
        KernelError: the function does not exist, the arguments are wrong, or it panicked.
    """
    spans, views = (_Span * len(arguments))(), list[_View]()
    try:
        for at, argument in enumerate(arguments):
            view = _View()
            _borrow(argument.to_bytes(8, "little") if isinstance(argument, int) else argument, view, 0)
            views.append(view)
            spans[at] = _Span(view.start, view.size)
        answer = _call(name.encode(), spans, len(arguments))
    finally:
        for view in views:
            _give_back(view)
    try:
        parts: list[bytes] = [_copy(part.start, part.size) for part in answer.contents.parts[: answer.contents.count]]
        if answer.contents.failed:
            raise KernelError(f"{name}: {parts[0].decode()}")
        return parts
    finally:
        _free(answer)


def pack(items: Iterable[bytes]) -> bytes:
    """Pack several byte strings into the single argument that ``Arguments::list`` reads."""
    return b"".join(len(item).to_bytes(8, "little") + item for item in items)


def unpack_numbers(part: bytes) -> list[int]:
    """Unpack the integers that ``boundary::pack_numbers`` wrote into a result."""
    return memoryview(part).cast("Q").tolist()
