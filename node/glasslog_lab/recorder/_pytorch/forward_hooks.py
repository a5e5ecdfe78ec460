"""Watch the forward passes of all PyTorch modules (specs/protocol/custody.md, C16).

The hooks are global, because a module's own would be pickled with it. Any global hook puts every submodule's call on a
slow path, at about 25 microseconds each, so they are paused inside the one model that is being trained.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack
from importlib import import_module
from typing import Any

from glasslog_lab.recorder._pytorch.module_inspection import skip_in_compiler
from glasslog_lab.recorder._pytorch.step_hooks import patch


class ForwardHooks:
    """Calls ``before(module, args)`` and ``after(module, args, kwargs, output)`` around forward passes, until closed.

    A pause outlasts a forward pass that raises. It then ends with the model's next call, or with ``resume``, which is
    also called before any module is copied, pickled or given a parameter.
    """

    def __init__(self, before: Callable[..., None], after: Callable[..., None]) -> None:
        modules: Any = import_module("torch.nn.modules.module")
        self._after, self._module_type = after, modules.Module
        self._undo, self._pause = ExitStack(), ExitStack()
        self._may_pause = True
        self._handles = [
            self._undo.enter_context(modules.register_module_forward_pre_hook(before)),
            self._undo.enter_context(modules.register_module_forward_hook(after, with_kwargs=True)),
        ]
        self._undo.enter_context(modules.register_module_parameter_registration_hook(skip_in_compiler(self.resume)))
        self._undo.callback(patch(modules.Module, "__getstate__", self._wrap_getstate))
        self._undo.callback(self.resume)

    def enter(self, model: Any, *, is_alone: bool) -> None:
        """Note that a call of a tracked model begins, and pause the hooks inside it if no call of interest is missed.

        ``is_alone`` says that a whole step was watched, and that no other model is tracked.
        """
        current = threading.current_thread()
        self._may_pause &= current is threading.main_thread()
        if not (is_alone and self._may_pause and type(model).__getstate__ is self._module_type.__getstate__):
            return
        if _has_compiled() or any(not thread.daemon and thread is not current for thread in threading.enumerate()):
            return
        end = skip_in_compiler(self._end)
        self._pause.enter_context(model.register_forward_hook(end, with_kwargs=True, prepend=True))
        for handle in self._handles:  # registering a hook again would leave an entry in torch each time
            hooks = handle.hooks_dict_ref()
            self._pause.callback(hooks.__setitem__, handle.id, hooks[handle.id])
            del hooks[handle.id]

    def resume(self, *_: Any) -> None:
        """End a pause, if there is one."""
        self._pause.close()

    def close(self) -> None:
        """Remove the hooks."""
        self._undo.close()

    def _end(self, *called: Any) -> None:
        self.resume()
        self._after(*called)

    def _wrap_getstate(self, original: Callable[[Any], Any]) -> Callable[[Any], Any]:
        resume = skip_in_compiler(self.resume)

        def getstate(module: Any) -> Any:
            resume()
            return original(module)

        return getstate


def _has_compiled() -> bool:
    """Return whether ``torch.compile`` may have traced the hooks: it would compile again without them."""
    utilities = sys.modules.get("torch._dynamo.utils")
    return utilities is not None and any(getattr(utilities, "counters", {"unknown": True}).values())
