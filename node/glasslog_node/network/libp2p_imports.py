"""Import only the parts of py-libp2p 0.8.1 that a node uses, and stub out the rest.

glasslog uses libp2p's peer identities, multistream-select, Noise and gossipsub. A normal import needs ``fastecdsa``,
which has no Linux wheel, and loads QUIC, TLS, WebSocket, relay, DHT and ACME code that peers should not be able to
reach. So ``install`` first adds two kinds of module to ``sys.modules``.

*Bare packages* are the library's packages without their ``__init__``, so that only the modules we import are loaded.
*Stubs* replace unsupported key types (RSA, ECDSA, secp256k1) and QUIC. Using a stub raises ``AbsentError``, so a peer
that sends such a key fails its handshake.

A wheel includes the library in ``glasslog_bundled/``, so that installers never see its dependency on fastecdsa
(deploy/tools/bundle_libp2p.py). A source checkout uses the libp2p in its environment.
"""

from __future__ import annotations

import importlib.metadata
import importlib.util
import sys
from pathlib import Path
from types import ModuleType
from typing import NoReturn

from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import advise_packages

VERSION = "0.8.1"
BUNDLED = Path(__file__).parents[2] / "glasslog_bundled"

BARE_PACKAGES = (
    "libp2p",
    "libp2p.crypto",
    "libp2p.network",
    "libp2p.security",
    "libp2p.transport",
    "libp2p.transport.quic",
)
STUBS = (
    "fastecdsa",
    "fastecdsa.curve",
    "fastecdsa.ecdsa",
    "fastecdsa.encoding",
    "fastecdsa.encoding.sec1",
    "fastecdsa.encoding.util",
    "fastecdsa.keys",
    "fastecdsa.point",
    "libp2p.crypto.ecc",
    "libp2p.crypto.rsa",
    "libp2p.crypto.secp256k1",
    "libp2p.transport.quic.stream",
)


class AbsentError(RuntimeError):
    """A stubbed-out part of libp2p was used, because of an unsupported key type or a bug."""


class _AbsentType(type):
    """The metaclass of stubs: calling the class or any of its attributes raises ``AbsentError``."""

    def __getattr__(cls, name: str) -> object:
        if name.startswith("__"):
            raise AttributeError(name)
        path = f"{cls.__module__}.{cls.__name__}.{name}"

        def refuse(*_args: object, **_kwargs: object) -> NoReturn:
            raise AbsentError(f"{path} is deliberately absent from glasslog")

        return refuse

    def __call__(cls, *_args: object, **_kwargs: object) -> NoReturn:
        raise AbsentError(f"{cls.__module__}.{cls.__name__} is deliberately absent from glasslog")


class _AbsentModule(ModuleType):
    """A module whose every attribute is a stub."""

    def __getattr__(self, name: str) -> object:
        if name.startswith("__"):
            raise AttributeError(name)
        absent = _AbsentType(name, (), {"__module__": self.__name__})
        setattr(self, name, absent)
        return absent


def install() -> None:
    """Prepare ``sys.modules`` for a minimal import of libp2p. Idempotent.

    Raises:
        OperatingError: libp2p is missing or is not the pinned version.
    """
    root = sys.modules.get("libp2p")
    if isinstance(root, _BarePackage):
        return
    if root is None and BUNDLED.is_dir():
        sys.path.insert(0, str(BUNDLED))  # first, so that another version in the environment does not matter
    check_version()
    if root is not None:
        # The full library was already imported, which also works.
        return
    spec = importlib.util.find_spec("libp2p")
    if spec is None or not spec.submodule_search_locations:
        raise OperatingError("NET-02", "libp2p cannot be found")
    folder = spec.submodule_search_locations[0]
    for name in BARE_PACKAGES:
        _register(_BarePackage(name, folder + name[len("libp2p") :].replace(".", "/")))
    for name in STUBS:
        # Stub fastecdsa even if it is installed, so that behaviour is the same everywhere.
        module = _AbsentModule(name)
        module.__path__ = []
        _register(module)


def check_version() -> None:
    """Require the exact libp2p version whose internals this package relies on.

    Raises:
        OperatingError: libp2p is missing or has another version.
    """
    try:
        found = importlib.metadata.version("libp2p")
    except importlib.metadata.PackageNotFoundError:
        found = "none"
    if found != VERSION:
        step = advise_packages("--no-deps", f"libp2p=={VERSION}")
        raise OperatingError("NET-02", f"libp2p {VERSION} is required, found {found}", step)


class _BarePackage(ModuleType):
    """A libp2p package whose ``__init__`` is not run."""

    def __init__(self, name: str, folder: str) -> None:
        super().__init__(name)
        self.__path__ = [folder]
        self.__version__ = VERSION


def _register(module: ModuleType) -> None:
    sys.modules[module.__name__] = module
    parent, _, child = module.__name__.rpartition(".")
    if parent in sys.modules:
        setattr(sys.modules[parent], child, module)
