"""Objects in S3 and other fsspec file systems, streamed by range requests without a local copy.

All bytes read of an object are of one version. On S3 every request is conditional on the ETag from the listing.
Elsewhere the object's version is compared before and after reading.
"""

from __future__ import annotations

import io
import os
import re
from collections import deque
from collections.abc import Generator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from importlib import import_module
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn
from urllib.parse import quote as quote_url
from urllib.parse import unquote, urlsplit

from glasslog_artifacts.file_names import escapes_folder
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import join_words
from glasslog_host.text_files import quote

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

FIRST_BYTES = 256 << 10  # of a request at a new offset; doubles while reading continues in order
BLOCK_BYTES = 8 << 20
BLOCKS_AHEAD = 3
CONNECTIONS = 32
_ATTEMPTS = 3
# botocore makes this many for each of s3fs's five, which outlasts about two minutes in which S3 scales up a prefix.
_S3_ATTEMPTS = 7
_HADOOP_MARKER = "_$folder$"
_S3, _WEB = ("s3", "s3a"), ("http", "https")
_VERSION_FIELDS = (
    "size",
    "ETag",
    "etag",
    "generation",
    "version_id",
    "Last-Modified",
    "last_modified",
    "mtime",
    "modify",
    "created",
)
_PACKAGES = {
    "gs": "gcsfs",
    "gcs": "gcsfs",
    "az": "adlfs",
    "abfs": "adlfs",
    "abfss": "adlfs",
    "oci": "ocifs",
    "oss": "ossfs",
    "http": "fsspec[http]",
    "https": "fsspec[http]",
    "sftp": "fsspec[sftp]",
    "ssh": "fsspec[sftp]",
}
# To fsspec, oci:// is Oracle's object storage, whose URLs begin with BUCKET@NAMESPACE and not with a host.
_REGISTRY_URL = re.compile(r"(?:oci|oras)://(?P<reference>(?:localhost|[\w-]+[.:][\w.:-]+)/.+)", re.IGNORECASE)
_AWS_SETTINGS = (
    "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or AWS_PROFILE; for a public bucket, FSSPEC_S3_ANON=true"
)
_AWS_WRITING = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or AWS_PROFILE to credentials that may write there"
_NO_CHECKSUMS = "if the store lacks AWS's checksum headers, set AWS_REQUEST_CHECKSUM_CALCULATION=when_required"
_OTHER_REGION = "set AWS_DEFAULT_REGION to the bucket's region"
_STEP_BY_S3_CODE = {
    "AuthorizationHeaderMalformed": _OTHER_REGION,
    "ExpiredToken": "renew your AWS credentials, then run the command again",
    "InvalidObjectState": "restore the object from its archive storage class, then run the command again",
    "MissingContentLength": _NO_CHECKSUMS,
    "NotImplemented": _NO_CHECKSUMS,
    "PermanentRedirect": _OTHER_REGION,
    "RequestTimeTooSkewed": "correct this machine's clock",
    "SlowDown": "run the command again later, or with fewer --jobs or workers",
    "XAmzContentSHA256Mismatch": _NO_CHECKSUMS,
}


@dataclass(eq=False)
class Store:
    """A connection to a file system. ``text`` is the location's URL with credentials masked."""

    system: Any = field(repr=False)
    scheme: str
    text: str
    has_credentials: bool
    versions: dict[str, object] = field(default_factory=dict[str, object], repr=False)  # by path, as first seen
    url: str = field(default="", repr=False)  # as it was given, so that another process can connect

    @property
    def is_s3(self) -> bool:
        """Whether the store speaks the S3 protocol."""
        return self.scheme in _S3

    @property
    def connections(self) -> int:
        """The maximum number of concurrent requests. Synchronous file systems (FTP, SFTP) have one connection."""
        return CONNECTIONS if self.system.async_impl else 1

    def read_info(self, path: str) -> Mapping[str, Any]:
        """Describe a file or a folder. This is the one place that decides what is absent, and what is a folder.

        Raises:
            FileNotFoundError: it is absent. Call this within ``explaining``, for the other errors of fsspec.
        """
        if not self.is_s3:
            found: Mapping[str, Any] = self.system.info(path)
            return found
        try:
            info: Mapping[str, Any] = self.system.info(path)
        except PermissionError:
            # S3 answers 403 for an absent key, unless the credentials may list the whole bucket.
            if self._find_first_key(path) == path:
                raise
            raise FileNotFoundError(path) from None
        if info["type"] == "file" and not info["size"] and self._find_first_key(f"{path}/") is not None:
            return {**info, "type": "directory"}  # an empty object that marks a folder of the same name
        return info

    def is_absent(self, path: str) -> bool:
        """Return whether there is neither a file nor a folder; raises OperatingError LOCATION-nn if that is unknown."""
        with self.explaining("read", path.rpartition("/")[2]):
            try:
                self.read_info(path)
            except FileNotFoundError:
                return True
        return False

    def _find_first_key(self, prefix: str) -> str | None:
        """Return the path of the first S3 object whose path has this prefix."""
        bucket, _, key = prefix.partition("/")
        listed = self.system.call_s3("list_objects_v2", Bucket=bucket, Prefix=key, MaxKeys=1, **self.system.req_kw)
        return next((f"{bucket}/{each['Key']}" for each in listed.get("Contents", ())), None)

    @contextmanager
    def explaining(self, action: str, name: str | None = None) -> Generator[None]:
        """Convert fsspec exceptions to OperatingError, omitting their text if it could contain credentials."""
        try:
            yield
        except OperatingError:
            raise
        except Exception as error:  # noqa: BLE001  each file system has its own exceptions
            raise self._explain(error, action, name) from None

    def _explain(self, error: Exception, action: str, name: str | None) -> OperatingError:
        cause = error.__cause__ or error
        status = _find_status(cause) or _find_status(error)
        if action == "read" and name is not None and status in {412, 416}:
            return _changed(name)
        failed = f"cannot {action} {self.text if name is None else f'{quote(name)} in {self.text}'}"
        reason = f"HTTP {status}" if status else type(cause).__name__
        if not self.has_credentials and str(error) and self.scheme not in _WEB:
            reason = re.sub(r"\?[^\s'\"]+", "?***", str(error)).rstrip(".")[:300]
        if (advice := _STEP_BY_S3_CODE.get(_find_s3_code(cause))) is not None:
            return OperatingError("LOCATION-04", f"{failed}: {reason}", advice)
        if isinstance(error, PermissionError) or status in {401, 403} or "Credential" in type(error).__name__:
            settings = _AWS_WRITING if action == "write" else _AWS_SETTINGS
            return OperatingError("LOCATION-03", f"{failed}: {reason}", settings if self.scheme in _S3 else None)
        if isinstance(error, FileNotFoundError) and (status == 404 or cause is error or self.scheme not in _WEB):
            return OperatingError("FILE-01", f"{failed}: it does not exist", "check the bucket and the path")
        step = "check the network and AWS_ENDPOINT_URL, then run the command again" if self.scheme in _S3 else None
        return OperatingError("LOCATION-04", f"{failed}: {reason}", step)


class StoredObject(NamedTuple):
    """An object in a store listing. Only S3 sets ``etag``, ``preload`` sets ``content``, and links are not regular.

    ``version`` is what the listing says about its content; it is empty if the store gives only a size.
    """

    store: Store
    path: str
    name: str
    size: int
    etag: str | None
    is_regular: bool = True
    content: bytes | None = None
    version: str = ""

    def __str__(self) -> str:
        return f"{quote(self.name)} in {self.store.text}"

    def __repr__(self) -> str:
        return f"<{self}>"

    def fetch(self, begin: int, end: int) -> bytes:
        """Return a range of bytes.

        Raises:
            OperatingError: FILE-05 the object changed, FILE-01 it is gone; LOCATION-nn.
        """
        if self.content is not None:
            return self.content[begin:end]
        with self.store.explaining("read", self.name):
            if self.etag is not None:
                data = self._fetch_from_s3(begin, end)
            else:
                data = self.store.system.cat_file(self.path, start=begin, end=end)
        if len(data) != end - begin:
            if self.has_changed():
                raise _changed(self.name)
            fact = f"cannot read {self}: the server sent {len(data)} bytes for a range of {end - begin}"
            refuse("LOCATION-04", fact, "use a server that supports range requests, or download the file first")
        return data

    def require_file(self) -> StoredObject:
        """Return this object after checking that it is a regular file whose key is a relative path.

        Raises:
            OperatingError: FILE-03 it is a link or device, FILE-04 its key is not a relative path.
        """
        if not self.is_regular:
            refuse("FILE-03", f"{self} is not a regular file")
        if escapes_folder(self.name) or not {"", "."}.isdisjoint(self.name.split("/")):
            refuse("FILE-04", f"{self} has a key that is not a relative file path", "rename or delete the object")
        return self

    def has_changed(self) -> bool:
        """Return whether the object changed since it was first read. On S3, each request checks that instead."""
        if self.etag is not None or self.content is not None:
            return False
        with self.store.explaining("read", self.name):
            info = self.store.system.info(self.path)
        version = [info.get(key) for key in _VERSION_FIELDS]
        return info.get("size") != self.size or self.store.versions.setdefault(self.path, version) != version

    def read_whole(self) -> bytes:
        """Return all bytes of a small object; raises as ``fetch``."""
        with ObjectReader(self) as reader:
            data = reader.read_at(0, self.size)
        if self.has_changed():
            raise _changed(self.name)
        return data

    def _fetch_from_s3(self, begin: int, end: int) -> bytes:
        system, attempts = self.store.system, _ATTEMPTS
        bucket, _, key = self.path.partition("/")
        request = {"Bucket": bucket, "Key": key, "Range": f"bytes={begin}-{end - 1}", "IfMatch": self.etag}
        while True:
            response = system.call_s3("get_object", **request, **system.req_kw)
            try:
                data: bytes = import_module("fsspec.asyn").sync(system.loop, _read_body, response["Body"])
                break
            except Exception:  # s3fs retries a request, but not a connection that breaks during the body
                if not (attempts := attempts - 1):
                    raise
        if response["ETag"].strip('"') != str(self.etag).strip('"'):  # a server may ignore If-Match
            raise _changed(self.name)
        return data


def preload(objects: Sequence[StoredObject]) -> list[StoredObject]:
    """Return small objects with their content, fetched in parallel because each costs a request's latency."""
    with ThreadPoolExecutor(objects[0].store.connections) as pool:
        contents = pool.map(StoredObject.read_whole, objects)
        return [stored._replace(content=content) for stored, content in zip(objects, contents, strict=True)]


async def _read_body(body: Any) -> bytes:  # noqa: ANN401  aiobotocore has no types
    try:
        data: bytes = await body.read()
    finally:
        body.close()
    return data


class ObjectReader(io.RawIOBase):
    """An object as a seekable file. Memory use is at most ``BLOCKS_AHEAD + 1`` blocks."""

    def __init__(self, stored: StoredObject) -> None:
        super().__init__()
        self.stored = stored
        self._position = 0
        self._block, self._block_at, self._step = memoryview(b""), 0, FIRST_BYTES
        self._pool: ThreadPoolExecutor | None = None
        self._ahead = deque[Future[bytes]]()  # the blocks that follow the current one
        if stored.has_changed():
            raise _changed(stored.name)

    def expect_sequential(self) -> None:
        """Start prefetching the object's next blocks in parallel."""
        if self._pool is None and self.stored.size > FIRST_BYTES:
            self._step = BLOCK_BYTES
            if self.stored.store.connections > 1:
                self._pool = ThreadPoolExecutor(BLOCKS_AHEAD)

    def read_into(self, target: memoryview, offset: int) -> int:
        """Fill ``target`` from ``offset``; return the number of bytes read."""
        done, total = 0, min(len(target), self.stored.size - offset)
        while done < total:
            if not 0 <= offset + done - self._block_at < len(self._block):
                self._load(offset + done, total - done)
            part = self._block[offset + done - self._block_at :][: total - done]
            target[done : done + len(part)] = part
            done += len(part)
        return done

    def read_at(self, offset: int, count: int) -> bytes:
        """Return at most ``count`` bytes; fewer at the end only."""
        data = bytearray(max(0, min(count, self.stored.size - offset)))
        self.read_into(memoryview(data), offset)
        return bytes(data)

    def _load(self, offset: int, count: int) -> None:
        size, is_next = self.stored.size, offset == self._block_at + len(self._block) and offset > 0
        if not is_next:
            self._drop_ahead()
        self._step = min(BLOCK_BYTES, max(count, 2 * self._step if is_next else FIRST_BYTES))
        block = (
            self._ahead.popleft().result() if self._ahead else self.stored.fetch(offset, min(size, offset + self._step))
        )
        self._block, self._block_at = memoryview(block), offset
        if self._pool is not None and is_next:
            starts = range(offset + len(block), size, BLOCK_BYTES)[len(self._ahead) : BLOCKS_AHEAD]
            self._ahead += (self._pool.submit(self.stored.fetch, at, min(size, at + BLOCK_BYTES)) for at in starts)

    def _drop_ahead(self) -> None:
        while self._ahead:
            self._ahead.pop().cancel()

    def readable(self) -> bool:
        """Return True."""
        return True

    def seekable(self) -> bool:
        """Return True."""
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET, /) -> int:
        """Move to an offset, without a request."""
        position = offset + (0, self._position, self.stored.size)[whence]
        if position < 0:
            raise OSError(22, os.strerror(22))  # as a local file does; zipfile relies on it
        self._position = position
        return position

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        """Fill a buffer from the current offset."""
        count = self.read_into(memoryview(buffer).cast("B"), self._position)
        self._position += count
        return count

    def close(self) -> None:
        """Stop prefetching blocks."""
        self._drop_ahead()
        if self._pool is not None:
            self._pool.shutdown(wait=False)
        super().close()


@dataclass(eq=False)
class ObjectTree:
    """The objects under a URL's prefix, or the ``single`` object that it names.

    The prefix is listed once, so every pass sees the same objects and rejects those that changed since.
    """

    store: Store
    path: str = field(repr=False)
    name: str
    single: StoredObject | None
    _listed: dict[str, StoredObject] | None = field(default=None, repr=False)

    @property
    def is_folder(self) -> bool:
        """Whether the URL names a key prefix (a folder) rather than a single object."""
        return self.single is None

    @property
    def is_web(self) -> bool:
        """Whether the URL is HTTP(S), which can be neither listed nor written."""
        return self.store.scheme in _WEB

    def list_objects(self) -> Mapping[str, StoredObject]:
        """Return the objects by POSIX name, in bytewise order; raises OperatingError LOCATION-nn."""
        if self.single is not None:
            return {self.name: self.single}
        if self._listed is None:
            system, found = self.store.system, dict[str, StoredObject]()
            # fsspec's generic walk silently omits a folder that it cannot list.
            options = {} if system.async_impl else {"on_error": "raise"}
            with self.store.explaining("list"):
                listing = system.find(self.path, detail=True, **options)
            for path, info in sorted(listing.items()):
                if path.startswith(self._prefix) and (info["size"] or not path.endswith("/")):  # not a folder marker
                    name = path.removeprefix(self._prefix)
                    found[name] = _describe(self.store, path, name, info)
            self._listed = found
        return self._listed

    def list_files(self) -> Mapping[str, StoredObject]:
        """Return ``list_objects`` without the empty objects by which some tools mark a folder.

        A dataset counts those as empty files, because its root must never change.
        """
        objects = self.list_objects()
        folders = {str(folder) for name in objects for folder in PurePosixPath(name).parents}
        return {
            name: stored
            for name, stored in objects.items()
            if stored.size or not (name in folders or name.endswith(_HADOOP_MARKER))
        }

    def list_siblings(self) -> list[str]:
        """Return the names of the other objects in the folder of a single object."""
        with self.store.explaining("list"):
            paths: list[str] = [] if self.is_web else self.store.system.ls(self._prefix, detail=False)
        return [path.removeprefix(self._prefix) for path in paths]

    def find(self, name: str) -> StoredObject | None:
        """Return an object in the folder (or beside the single object); None if it is absent or hidden."""
        if self.single is None:
            return self.list_objects().get(name)
        if name == self.name and self.is_web:
            return self.single  # its own URL has the signature
        path = self._prefix + (quote_url(name) if self.is_web else name)
        try:
            with self.store.explaining("read", name):
                info = self._read_info(path)
        except OperatingError as error:
            if error.code == "FILE-01":
                return None
            raise
        return None if info is None else _describe(self.store, path, name, info)

    def _read_info(self, path: str) -> Mapping[str, Any] | None:
        """Describe an object beside the single one; None if access to it is denied.

        A signature or a permission may cover only the single object, and a bucket that cannot be listed answers 403
        for an absent one. To a request without the signature, some stores answer 400 or 409.
        """
        try:
            info: Mapping[str, Any] = self.store.system.info(path)
        except (PermissionError, FileNotFoundError) as error:
            is_signed = self.is_web and "?" in self.path
            denials = {400, 401, 403, 409} if is_signed else {401, 403}
            if isinstance(error, PermissionError) or _find_status(error.__cause__ or error) in denials:
                return None
            raise
        return info

    def select(self, name: str) -> ObjectTree:
        """Return an object tree that contains only the named object; raises OperatingError FILE-01 if it is missing."""
        stored = self.find(name) or refuse("FILE-01", f"there is no {quote(name)} in {self.store.text}")
        last = name.rpartition("/")[2]
        return ObjectTree(self.store, stored.path, last, stored._replace(name=last))

    def read_file(self, name: str, size_max: int) -> bytes | None:
        """Return a small object's bytes, or None if it does not exist; raises as ``Location.read_file``."""
        if (stored := self.find(name)) is None:
            return None
        if not stored.is_regular:
            refuse("FILE-01", f"cannot read {stored}: it is not a file")
        if stored.size > size_max:
            refuse("FILE-09", f"{stored} has more than {size_max} bytes")
        return stored.read_whole()

    def write_file(self, name: str, data: bytes) -> None:
        """Upload an object. An object store makes it visible only when it is complete."""
        with self.store.explaining("write", name):
            self.store.system.pipe_file(self._prefix + name, data)
        self.store.versions.pop(self._prefix + name, None)
        self._listed = None

    @property
    def _prefix(self) -> str:
        path = self.path.partition("?")[0] if self.is_web else self.path
        return path.rstrip("/") + "/" if self.single is None else path[: path.rfind("/") + 1]


def connect(url: str, text: str) -> tuple[Store, str]:
    """Return a URL's store and its path there, without a request; ``text`` is the URL with credentials masked.

    Raises:
        OperatingError: LOCATION-nn; EXTRA-01 the package for its scheme is missing.
    """
    scheme, _, rest = url.partition("://")
    has_credentials = text.partition("://")[2] != rest
    _check_url(scheme, text, has_credentials=has_credentials)
    store = Store(None, scheme, text, has_credentials, url=url)
    with store.explaining("read"):
        store.system, path = _connect(url, scheme, text)
    return store, path


def open_object(store: Store, path: str) -> ObjectReader:
    """Open one object for reading; raises OperatingError FILE-01 or LOCATION-nn."""
    name = path.partition("?")[0].rpartition("/")[2]
    with store.explaining("read", name):
        return ObjectReader(_describe(store, path, name, store.read_info(path)))


def open_tree(url: str, text: str) -> ObjectTree:
    """Connect to an object store and return the objects at a URL; ``text`` is the URL with credentials masked.

    Raises:
        OperatingError: FILE-01 not found; LOCATION-nn; EXTRA-01 the package for its scheme is missing.
    """
    store, path = connect(url, text)
    scheme = store.scheme
    with store.explaining("read"):
        info = store.read_info(path)
    name = (unquote(urlsplit(url).path) if scheme in _WEB else path).rstrip("/").rpartition("/")[2]
    has_slash = (urlsplit(url).path if scheme in _WEB else url).endswith("/")  # a signature may end in a slash too
    if scheme in _WEB and (has_slash or not name or info.get("size") is None):
        step = "give the address of one file, or an object-store URL such as s3://BUCKET/PREFIX"
        refuse("LOCATION-01", f"{text} is not a file of known size, and a web server's folders cannot be listed", step)
    is_folder = info["type"] == "directory" or has_slash
    return ObjectTree(store, path, name, None if is_folder else _describe(store, path, name, info))


def _check_url(scheme: str, text: str, *, has_credentials: bool) -> None:
    if scheme in _S3 and has_credentials:
        refuse("LOCATION-01", f"{text} has credentials or a query, which an S3 URL does not take", _AWS_SETTINGS)
    if "::" in re.sub(r"\[[0-9a-fA-F:]+\]", "", text):
        refuse("LOCATION-01", f"{text} is a chained fsspec URL, which is not supported")
    if not text.partition("://")[2].strip("/"):
        refuse("LOCATION-01", f"{text} names no bucket or host")
    if registry := _REGISTRY_URL.match(text):
        pull = join_words(["oras", "pull", registry["reference"], "-o", "model"])
        refuse(
            "LOCATION-01",
            f"{text} is in a container registry, which glasslog does not read",
            f"download it with `{pull}`, and give that folder",
        )
    page = re.fullmatch(r"https://(?:huggingface|hf)\.co/((?:datasets/)?[\w.-]+/[\w.-]+)(?:/tree/([^/]+))?/?", text)
    if page is not None:
        refuse("LOCATION-01", f"{text} is a web page", f"write hf://{page[1]}{f'@{page[2]}' if page[2] else ''}")


def _connect(url: str, scheme: str, text: str) -> tuple[Any, str]:
    try:
        fsspec: Any = import_module("fsspec")
        if scheme not in fsspec.available_protocols():
            refuse("LOCATION-01", f"{text} has the scheme {quote(scheme)}, which fsspec does not know")
        # Cached listings would hide a change from `has_changed`, and a cached client would keep expired credentials.
        options: dict[str, Any] = {"use_listings_cache": False, "skip_instance_cache": True}
        if scheme in _S3:
            configured = fsspec.config.conf.get("s3", {}).get("config_kwargs", {})
            retries: dict[str, object] = {"mode": "adaptive"}
            if "AWS_MAX_ATTEMPTS" not in os.environ:
                retries["total_max_attempts"] = _S3_ATTEMPTS
            options["config_kwargs"] = {"max_pool_connections": CONNECTIONS, "retries": retries, **configured}
        if scheme in _WEB:
            # A signature covers the URL's exact spelling, so neither it nor a redirect's target may be encoded again.
            configured = fsspec.config.conf.get(scheme, {}).get("client_kwargs", {})
            options["client_kwargs"] = {"requote_redirect_url": False, **configured}
            options["encoded"] = url.isascii() and " " not in url
        found: tuple[Any, str] = fsspec.core.url_to_fs(url, **options)
    except ImportError as error:
        _refuse_missing(scheme, text, error)
    return found


def _refuse_missing(scheme: str, text: str, error: ImportError) -> NoReturn:
    from glasslog_host.install_hints import advise_extra, advise_packages

    package = "s3fs" if scheme in _S3 else _PACKAGES.get(scheme, "fsspec" if error.name == "fsspec" else None)
    if package is None:
        refuse("EXTRA-01", f"{text} needs a package that is not installed", f"fsspec says: {error}")
    step = advise_extra("s3") if scheme in _S3 else advise_packages(package)
    refuse("EXTRA-01", f"{text} needs the package {package}", step)


def _describe(store: Store, path: str, name: str, info: Mapping[str, Any]) -> StoredObject:
    etag = (info.get("ETag") or None) if store.scheme in _S3 else None
    is_regular = info["type"] == "file" and not info.get("islink") and info["size"] is not None
    version = etag or " ".join(str(info[key]) for key in _VERSION_FIELDS if key != "size" and info.get(key))
    return StoredObject(store, path, name, int(info["size"] or 0), etag, is_regular, version=version)


def _find_status(error: BaseException) -> int | None:
    """Return the HTTP status of a botocore or aiohttp exception."""
    response: Any = getattr(error, "response", None)
    try:
        return int(response["ResponseMetadata"]["HTTPStatusCode"])
    except TypeError, KeyError:
        status = getattr(error, "status", None)
        return status if isinstance(status, int) else None


def _find_s3_code(error: BaseException) -> str:
    """Return the error code of a botocore exception, such as ``SlowDown``; an empty text for any other."""
    response: Any = getattr(error, "response", None)
    try:
        return str(response["Error"]["Code"])
    except TypeError, KeyError:
        return ""


def _changed(name: str) -> OperatingError:
    return OperatingError("FILE-05", f"{quote(name)} changed while it was read")
