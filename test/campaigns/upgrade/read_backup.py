"""Read Kelp backups using only the specification in docs/reference/backup-format.md.

This is a test oracle for that page, so change it only from the page, never from Kelp's source.
It writes buckets/NAME/KEY, volumes/NAME.img and fs/NAME/PATH, without owners, modes, times or
extended attributes. It holds each object in memory. The exit status is 1 after any error.
"""

import argparse
import hmac
import json
import os
import re
import sys
import zlib
from collections import defaultdict, deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache, lru_cache
from io import BytesIO
from pathlib import Path
from types import SimpleNamespace as Record
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.keywrap import InvalidUnwrap, aes_key_unwrap

MIB = 1 << 20
PIECE_SIZE = 2 * MIB
BLOCK_SIZE = 65_536
TAG_SIZE = 16

errors: list[str] = []


def require(condition: object, message: str) -> None:
    if not condition:
        raise ValueError(message)


@contextmanager
def reporting(context: str) -> Iterator[None]:
    """Report a failure in the block, and continue after the block."""
    try:
        yield
    except (ValueError, OSError, InvalidTag, InvalidUnwrap) as error:
        errors.append(f"{context}: {str(error) or 'decryption failed'}")
        print(f"error: {errors[-1]}", file=sys.stderr)


def join_name(directory: Path, name: str) -> Path:
    is_safe = name not in ("", ".", "..") and "/" not in name and "\0" not in name
    require(is_safe, f"refusing the file name {name!r}")
    return directory / name


# Notation

# The page's records in the page's notation, with braces around every list of fields.
SCHEMA = """
Inventory = version(1..1), map(str, u64)
Summary = {id: u64, createdMs: u64, size: u64, kind: enum(complete, partial, absent)}
Manifest = version(1..7), {name: str, backup: Summary, earlier: list(Summary),
  volume: opt({objectSize: u32, grants: map(str, enum(read, write))}), pages: map(u32, str),
  pool: opt(str) [v2+], scrubCount: opt(u64) [v2+],
  notes: opt(map(u64, {keepMs: u64, doubt: opt(enum(unverified, suspect))})) [v3+],
  tree: opt({root: u32, height: u8, missingCount: u64, scope: str, header: bytes}) [v4+],
  owner: opt(str) [v4+], historyMs: opt(u64) [v4+],
  pins: opt(list({cause: str, id: opt(u64), supersededMs: u64})) [v5+], rest: ...}
Index = version(1..3), list({position: u32, origin: opt(str), object: opt({name: str, etag: str}),
  size: opt(u32) [v2+], usedBytes: opt(u32) [v2+], shared: opt(str) [v3+]})
Node = version(1..1), list({key: bytes, value: bytes,
  blob: opt({position: u32, offset: u32, length: u32, digest: opt(str)}),
  flaw: opt(enum(missing, stale))})
VersionValue = {digest: str, size: u64, isVisible: bool}
Version = version(1..1), {size: u64, etag: str, owner: str, storageClass: str, checksum: str,
  sequence: u64, modifiedAtMs: u64, isNull: bool, isDeleteMarker: bool, isStriped: bool,
  detailsSize: u32, extras: opt({
    lock: opt({retention: opt({mode: enum(GOVERNANCE, COMPLIANCE), untilMs: u64}),
      hasLegalHold: opt(bool)}),
    expiresAtMs: opt(u64), contentType: opt(str), largeObject: opt({size: u64, etag: str})}),
  id: opt(str), revision: opt(u64), receivedAtMs: opt(u64), isImported: opt(bool),
  delivery: opt({epoch: str, queuedAtMs: u64, state: u8, error: opt(str), receipt: opt(str)}),
  stored: opt({metadata: bytes, acl: bytes, tags: bytes, data: Data}), embedded: list(bytes)}
Data = either({inline: bytes}, {segments: list(Segment)})
Segment = {stripes: str, size: u64, part: u16, runs: opt(list({first: u16, units: u8}))}
Metadata = version(1..3), {headers: map(str, str),
  checksum: opt({algorithm: enum(CRC32, CRC32C, CRC64NVME, SHA1, SHA256, SHA512, MD5, XXHASH64),
    type: enum(COMPOSITE, FULL_OBJECT), value: str}),
  upload: opt({id: str, checksums: list(str)}),
  envelope: opt({mode: enum(SSE-S3, SSE-KMS, SSE-C), keyName: str, keyVersion: str,
    binding: bytes, wrappedKey: bytes, manifestTag: opt(bytes)}) [v2+], updatedAtMs: opt(u64) [v3+]}
Tags = version(1..1), list({key: str, value: str})
State = version(1..2), {users: list(User), accounts: list({name: str, settings: AccountSettings}),
  buckets: list({tenant: str, name: str, record: BucketRecord, settings: map(str, bytes)}),
  masterKeys: list({name: str, isEnabled: bool,
    versions: list({id: str, createdMs: u64, material: bytes})}), rest: ...}
User = version(1..5), {name: str, id: str, displayName: str, email: str, tenant: str,
  isAdmin: bool [only v1 and v2], isSuspended: bool,
  keys: list({accessKey: str, secretKey: str, createdMs: u64, policy: opt(str) [v2+],
    readsAllBuckets: opt(bool) [v3+]}),
  bucketsMax: u64, quota: {bytesMax: opt(u64), objectsMax: opt(u64)}, createdMs: u64,
  policy: opt(str) [v2+], role: u8 [v3+],
  apiKeys: list({accessKey: str, secretHash: str, createdMs: u64, rgwSecret: opt(str) [v5+]}) [v3+],
  groups: list(str) [v3+], oidc: opt({issuer: str, subject: str}) [v3+],
  rateLimit: opt({requestsPerSecond: opt(u64), bytesPerSecond: opt(u64)}) [v3+],
  tempUrlEpoch: opt(str) [v4+], compromisedKey: opt({accessKey: str, isApiKey: bool}) [v4+],
  managedBy: opt(str) [v5+]}
AccountSettings = version(1..1), map(str, str)
BucketRecord = version(1..3), {id: str, owner: str, createdMs: u64,
  versioning: enum(off, enabled, suspended), generation: u32, closing: opt({startedAtMs: u64}),
  changedMs: opt(map(str, u64)) [v2+], revivedGeneration: opt(u32) [v3+]}
SavedInode = version(1..1), {inode: Inode, xattrs: list({name: bytes, value: bytes}),
  contents: bytes}
Inode = version(1..5), {ino: u64,
  type: enum(file, directory, block, character, symlink, socket, fifo), mode: u16, nlink: u32,
  uid: u32, gid: u32, size: u64, usedBytes: u64, atimeNs: i64, mtimeNs: i64, ctimeNs: u64,
  isTrimming: bool, parent: opt(u64), target: opt(bytes), device: opt({major: u32, minor: u32}),
  verifier: opt(u64), hasLostExtents: opt(bool) [v2+], change: opt(u64) [v3+],
  generation: opt(u32) [v4+], stamp: opt(u64) [v5+], xattrBytes: opt(u32) [v5+],
  lastEntry: opt({directory: u64, key: u64}) [v5+], hasLostEntries: opt(bool) [v5+]}
Entries = list({name: bytes, ino: u64})
"""

type Type = tuple[str, list[Any]]


def parse_type(tokens: deque[str]) -> Type:
    """Parse a type into its name and arguments. The arguments of "{" are its fields."""
    name = tokens.popleft()
    arguments: list[Any] = []
    if name == "{":
        while (field := tokens.popleft()) != "}":
            field_type = parse_type(tokens)
            mark = tokens.popleft() if tokens[0].startswith("[") else "[v0+]"
            versions = range(1, 3) if mark == "[only v1 and v2]" else range(int(mark[2:-2]), 256)
            arguments.append((field, field_type, versions))
    elif tokens and tokens[0] == "(":
        tokens.popleft()
        while tokens[0] != ")":
            arguments.append(parse_type(tokens))
        tokens.popleft()
    if name == "version":
        return name, [int(arguments[0][0].removeprefix("1..")), parse_type(tokens)]
    return name, arguments


TYPES = {
    name: parse_type(deque(re.findall(r"\[.*?\]|[\w.-]+|[(){}]", text)))
    for name, text in re.findall(r"^(\w+) = (.*(?:\n .*)*)", SCHEMA, re.MULTILINE)
}


def read_bytes(stream: BytesIO, count: int) -> bytes:
    data = stream.read(count)
    require(len(data) == count, f"record is truncated at byte {stream.tell()}")
    return data


def read_value(stream: BytesIO, value_type: Type, version: int) -> Any:
    def read(inner: Type) -> Any:
        return read_value(stream, inner, version)

    def choose[T](choices: list[T]) -> T:
        byte = read(("u8", []))
        require(byte < len(choices), f"unknown {value_type[0]} value {byte}")
        return choices[int(byte)]

    match value_type:
        case ("u8" | "u16" | "u32" | "u64" | "i64") as name, _:
            data = read_bytes(stream, int(name[1:]) // 8)
            return int.from_bytes(data, "little", signed=name == "i64")
        case "bool", _:
            return choose([False, True])
        case "bytes", _:
            return read_bytes(stream, read(("u32", [])))
        case "str", _:
            return read(("bytes", [])).decode()
        case "enum", names:
            return choose(names)[0]
        case "either", alternatives:
            return read(choose(alternatives))
        case "opt", [inner]:
            return read(inner) if choose([False, True]) else None
        case "list", [inner]:
            return [read(inner) for _ in range(read(("u32", [])))]
        case "map", [key, value]:
            pairs = [(read(key), read(value)) for _ in range(read(("u32", [])))]
            require(len(dict(pairs)) == len(pairs), "map has a duplicate key")
            return dict(pairs)
        case "{", fields:
            return Record({f: read(t) if version in marked else None for f, t, marked in fields})
        case "version", [newest, inner]:
            found = read(("u8", []))
            require(1 <= found <= newest, f"unknown record version {found}")
            return read_value(stream, inner, found)
        case "...", _:
            return stream.read()
    return read(TYPES[value_type[0]])


def decode(name: str, data: bytes) -> Any:
    stream = BytesIO(data)
    value = read_value(stream, TYPES[name], 0)
    require(not stream.read(1), f"{name} record has trailing bytes")
    return value


# Keys and objects


class Repository:
    def __init__(self, key_text: str, bucket: Path) -> None:
        require(re.fullmatch(r"kelp-backup-[0-9a-fA-F]{64}", key_text.strip()), "malformed key")
        self.key = bytes.fromhex(key_text.strip().removeprefix("kelp-backup-"))
        self.bucket = bucket
        self.root = f"kelp-{self.derive('directory', b'')[:8].hex()}/"

    def derive(self, purpose: str, data: bytes) -> bytes:
        return hmac.digest(self.key, purpose.encode() + b"\0" + data, "sha256")

    def digest(self, data: bytes, scope: str) -> str:
        return self.derive("digest" + scope, data)[:16].hex()

    def locate(self, name: str, parent: str = "") -> str:
        """Return SERIES(name), or SHARED(name) if the parent is "shared/"."""
        return f"{self.root}{parent}{self.digest(name.encode(), '')}/"

    def open(self, path: str) -> bytes:
        require(".." not in path.split("/"), f"refusing the object path {path!r}")
        sealed = (self.bucket / path).read_bytes()
        cipher = AESGCM(self.derive("object", path.encode()))
        inflater = zlib.decompressobj(wbits=-15)
        try:
            compressed = cipher.decrypt(sealed[:12], sealed[12:], b"kelp backup 1")
            data = inflater.decompress(compressed, 64 * MIB + 1)
        except (InvalidTag, ValueError, zlib.error) as error:
            raise ValueError(f"cannot open {path}: {error!r}") from error
        require(inflater.eof and len(data) <= 64 * MIB, f"{path} is truncated or exceeds 64 MiB")
        return data


# List the backups


def list_series(repository: Repository) -> dict[str, Record]:
    """Return the newest readable manifest of each series, by name."""
    newest: dict[str, Record] = {}
    for directory in sorted((repository.bucket / repository.root).glob("[0-9a-f]" * 32)):
        series = f"{repository.root}{directory.name}/"
        names = [path.name for path in directory.glob("manifest/*")]
        ids = [int(name) for name in names if re.fullmatch("0|[1-9][0-9]*", name)]
        for backup_id in sorted(ids, reverse=True):
            with reporting(f"manifest {backup_id} of {series}"):
                manifest = decode("Manifest", repository.open(f"{series}manifest/{backup_id}"))
                require(repository.locate(manifest.name) == series, f"names {manifest.name}")
                newest[manifest.name] = manifest
                break
    return newest


def list_kept(newest: Record | None, excluded_kind: str) -> list[Record]:
    kept = [*newest.earlier, newest.backup] if newest else []
    return [summary for summary in kept if summary.kind != excluded_kind]


def check_inventory(repository: Repository, series: dict[str, Record]) -> None:
    for name, time in decode("Inventory", repository.open(repository.root + "inventory")).items():
        times = [summary.createdMs for summary in list_kept(series.get(name), "partial")]
        with reporting(name):
            require(max(times, default=0) >= time, f"the remote has lost the backup made at {time}")


class Backup:
    def __init__(self, repository: Repository, name: str, backup_id: int) -> None:
        self.repository = repository
        self.series = repository.locate(name)
        self.manifest = decode("Manifest", repository.open(f"{self.series}manifest/{backup_id}"))
        self.read_index = cache(self._read_index)
        self.read_chunk = lru_cache(maxsize=32)(self._read_chunk)

    # Read a chunk

    def _read_index(self, page: int) -> dict[int, Record]:
        """Return the page's entries that have a chunk, by position."""
        if page not in self.manifest.pages:
            return {}
        path = f"{self.series}{page}/{self.manifest.pages[page]}"
        data = self.repository.open(path)
        hashes = [self.repository.digest(data, scope) for scope in (self.series, "")]
        require(path[-32:] in hashes, f"hash mismatch in {path}")
        return {entry.position: entry for entry in decode("Index", data) if entry.object}

    def _read_chunk(self, position: int) -> bytes:
        page, digest = position // 1024, self.repository.digest
        require(position in self.read_index(page), f"no chunk at position {position}")
        entry = self.read_index(page)[position]
        is_shared = entry.shared is not None
        owner = self.repository.locate(entry.shared, "shared/") if is_shared else self.series
        path = f"{owner}{page}/{entry.object.name}"
        data = self.repository.open(path)
        if entry.size is None:
            hashes = [digest(data, f"{owner}{page}/"), digest(data, "")]
        else:
            hashes = [digest(f"{position} {digest(data, self.series)}".encode(), self.series)]
        require(path[-32:] in hashes, f"hash mismatch in {path}")
        return data

    # Read a volume

    def read_image(self) -> Iterator[tuple[int, bytes]]:
        """Yield the offset and data of each chunk."""
        for page in sorted(self.manifest.pages):
            for position in sorted(self.read_index(page)):
                data = self.read_chunk(position)
                length = min(MIB, self.manifest.backup.size - position * MIB)
                require(len(data) == length, f"chunk {position} has {len(data)} of {length} bytes")
                yield position * MIB, data

    # Read a tree

    def read_items(self) -> list[Record]:
        """Return the tree's items in order, and report each flaw."""
        tree = self.manifest.tree
        require(tree, "manifest has no tree")
        items = self.read_node(tree.root, tree.height, None, None)
        for item in filter(lambda item: item.flaw, items):
            with reporting(f"{self.manifest.name}: item {item.key!r}"):
                raise ValueError(f"is {item.flaw}" if item.value else "starts a gap of lost items")
        return items

    def read_node(
        self, position: int, height: int, first: bytes | None, limit: bytes | None
    ) -> list[Record]:
        """Return the items below a node, or one gap if it is damaged. The root has no `first`."""
        with reporting(f"{self.manifest.name}: node {position}"):
            entries = decode("Node", self.read_chunk(position))
            keys = [entry.key for entry in entries]
            require(keys == sorted(set(keys)), "keys are not strictly ascending")
            require(first is None or keys[:1] == [first], f"first key is not {first!r}")
            require(limit is None or keys[-1] < limit, f"last key is not below {limit!r}")
            if height == 0:
                return list(entries)
            items = []
            for entry, next_key in zip(entries, [*keys[1:], limit], strict=False):
                if entry.blob and not entry.flaw:
                    items += self.read_node(entry.blob.position, height - 1, entry.key, next_key)
                else:
                    items.append(make_gap(entry.key))
            return items
        return [make_gap(first or b"")]

    def read_blob(self, item: Record) -> bytes:
        require(item.blob and not item.flaw, f"item {item.key!r} has no usable blob")
        chunk, end = self.read_chunk(item.blob.position), item.blob.offset + item.blob.length
        require(end <= len(chunk), f"blob of item {item.key!r} extends beyond its chunk")
        return chunk[item.blob.offset : end]


def make_gap(key: bytes) -> Record:
    return Record(key=key, value=b"", blob=None, flaw="missing")


def write_sparse(path: Path, size: int, extents: Iterator[tuple[int, bytes]]) -> None:
    """Write a sparse file. On failure, remove it, so that lost data never reads as zeros."""
    with path.open("xb") as file:
        try:
            file.truncate(size)
            for offset, data in extents:
                for start in range(0, len(data), 4096):
                    if (block := data[start : start + 4096]).strip(b"\0"):
                        file.seek(offset + start)
                        file.write(block)
        except BaseException:
            path.unlink()
            raise


# Read a bucket

type FindMaster = Callable[[str, str], bytes]


def write_bucket(backup: Backup, directory: Path, find_master: FindMaster) -> None:
    """Check every version, and write the current ones."""
    items = {item.key: item for item in backup.read_items()}
    directory.mkdir()
    previous_key, follows_gap = None, False
    for item in items.values():
        escaped, _, order = item.key.partition(b"\0\0")
        if item.flaw and not item.value:
            follows_gap = True
        elif len(order) == 8:
            is_first, is_doubtful = escaped != previous_key, follows_gap
            previous_key, follows_gap = escaped, False
            with reporting(f"{backup.manifest.name}: object {escaped!r}"):
                key = escaped.replace(b"\0\xff", b"\0").decode()
                require(not (is_first and is_doubtful), "a newer version may be lost in a gap")
                data = read_version(backup, items, item, find_master)
                if not is_first or not decode("VersionValue", item.value).isVisible:
                    continue
                if data is None:
                    print(f"skipped SSE-C object {backup.manifest.name}/{key}")
                    continue
                path = directory
                for name in key.split("/"):
                    path = join_name(path, name)
                path.parent.mkdir(parents=True, exist_ok=True)
                write_sparse(path, len(data), iter([(0, data)]))


def read_version(
    backup: Backup, items: dict[bytes, Record], item: Record, find_master: FindMaster
) -> bytes | None:
    """Return the contents of a version, or None if they need a customer's key."""
    version = decode("Version", backup.read_blob(item))
    require(version.isDeleteMarker == (version.stored is None), "stored is missing or unexpected")
    if version.isDeleteMarker:
        return b""
    decode("Tags", version.stored.tags)
    envelope = decode("Metadata", version.stored.metadata).envelope
    tag_size = TAG_SIZE if envelope else 0
    data = version.stored.data
    is_inline = hasattr(data, "inline")
    segments = []
    if is_inline:
        require(len(data.inline) == version.size + tag_size, "inline data has the wrong length")
        segments.append(("", 0, data.inline))
    else:
        require(sum(s.size for s in data.segments) == version.size, "segment sizes do not add up")
        require(len(version.embedded) in (0, len(data.segments)), "wrong embedded segment count")
        for index, segment in enumerate(data.segments):
            original_id = segment.stripes.partition("~")[0]
            pieces = version.embedded[index : index + 1]
            sizes = [segment.size]
            if not version.embedded:
                starts = range(0, segment.size, PIECE_SIZE)
                sizes = [min(PIECE_SIZE, segment.size - start) for start in starts]
                for number in range(len(sizes)):
                    key = item.key + b"%04x%06x" % (segment.part, number)
                    require(key in items, f"piece {number} of part {segment.part} is missing")
                    require(items[key].value == original_id.encode(), f"{key!r} has the wrong ID")
                    pieces.append(backup.read_blob(items[key]))
            lengths = [size + tag_size * len(range(0, size, BLOCK_SIZE)) for size in sizes]
            require(list(map(len, pieces)) == lengths, f"part {segment.part} has the wrong length")
            segments.append((original_id, segment.part, b"".join(pieces)))
    if not envelope:
        return b"".join(stored for _, _, stored in segments)
    if envelope.mode == "SSE-C":
        return None
    master = find_master(envelope.keyName, envelope.keyVersion)
    wrapping_key = subkey(master, "data key", envelope.binding[:16].hex())
    data_key = aes_key_unwrap(wrapping_key, envelope.wrappedKey)
    return b"".join(decrypt_segment(data_key, *segment, is_inline) for segment in segments)


def subkey(parent: bytes, label: str, context: object) -> bytes:
    text = json.dumps([label, context], separators=(",", ":"), ensure_ascii=False)
    return hmac.digest(parent, text.encode(), "sha256")


def decrypt_segment(
    data_key: bytes, original_id: str, part: int, stored: bytes, is_inline: bool
) -> bytes:
    cipher = AESGCM(subkey(data_key, "segment", [original_id, part]))
    step = len(stored) if is_inline else BLOCK_SIZE + TAG_SIZE
    blocks = []
    for number, start in enumerate(range(0, len(stored), step)):
        nonce = bytes([start + step >= len(stored)]) + bytes(5) + number.to_bytes(6)
        blocks.append(cipher.decrypt(nonce, stored[start : start + step], None))
    return b"".join(blocks)


def read_master_keys(backup: Backup) -> dict[tuple[str, str], bytes]:
    image = bytearray(backup.manifest.backup.size)
    for offset, data in backup.read_image():
        image[offset : offset + len(data)] = data
    keys = decode("State", bytes(image)).masterKeys
    return {(key.name, version.id): version.material for key in keys for version in key.versions}


def find_master_key(repository: Repository, state: Record | None, name: str, key_id: str) -> bytes:
    for summary in reversed(list_kept(state, "absent")):
        with reporting(f"@state: backup {summary.id}"):
            keys = read_master_keys(Backup(repository, "@state", summary.id))
            if (name, key_id) in keys:
                return keys[name, key_id]
    raise ValueError(f"no backup of @state has version {key_id} of the master key {name!r}")


# Read a file system


def write_file_system(backup: Backup, root: Path) -> None:
    # The items of each inode, by inode number and then by the rest of the key.
    inodes: dict[int, dict[bytes, Record]] = defaultdict(dict)
    for item in backup.read_items():
        if match := re.match(rb"([1-9a-d])([0-9a-z]+)", item.key):
            end = 1 + int(match[1], 36)
            if end <= match.end():
                inodes[int(item.key[1:end], 36)][item.key[end:]] = item
    written: dict[int, Path] = {}
    pending = [(1, root)]
    while pending:
        ino, path = pending.pop()
        with reporting(f"{backup.manifest.name}: {path.relative_to(root)}"):
            require(b"" in inodes[ino], f"inode {ino} has no item")
            saved = decode("SavedInode", backup.read_blob(inodes[ino][b""]))
            inode, parts = saved.inode, read_parts(backup, saved, inodes[ino])
            require(inode.ino == ino, f"the item of inode {ino} holds inode {inode.ino}")
            if ino in written:
                require(inode.type != "directory", f"directory {ino} is reached twice")
                os.link(written[ino], path, follow_symlinks=False)
            elif inode.type == "directory":
                entries = [entry for _, data in parts for entry in decode("Entries", data)]
                children = {join_name(path, os.fsdecode(e.name)): e.ino for e in entries}
                require(len(entries) == inode.size, f"has {len(entries)} of {inode.size} entries")
                require(len(children) == len(entries), "has duplicate names")
                path.mkdir()
                pending += [(number, child) for child, number in children.items()]
            elif inode.type == "file":
                write_sparse(path, inode.size, check_file_parts(inode, parts))
            elif inode.type == "symlink":
                require(inode.target, "symbolic link has no target")
                os.symlink(inode.target, path)
            else:
                print(f"skipped {inode.type} {os.fsencode(path)!r}")
                continue
            written[ino] = path


def read_parts(
    backup: Backup, saved: Record, items: dict[bytes, Record]
) -> Iterator[tuple[int, bytes]]:
    """Yield the index and data of each part of an inode."""
    if saved.contents:
        yield 0, saved.contents
        return
    for suffix, item in items.items():
        require(not (item.flaw and saved.inode.isTrimming), "parts may be lost")
        if suffix.startswith(b"/"):
            data = backup.read_blob(item)
            yield int(suffix[2:], 36), data


def check_file_parts(
    inode: Record, parts: Iterator[tuple[int, bytes]]
) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and data of each part of a regular file."""
    used = 0
    for index, data in parts:
        require(len(data) <= min(MIB, inode.size - index * MIB), f"part {index} is too long")
        used += len(data)
        yield index * MIB, data
    require(inode.isTrimming or used == inode.usedBytes, f"has {used} of {inode.usedBytes} bytes")


# Command line


def write_subject(
    repository: Repository, newest: Record, at_ms: int, destination: Path, find_master: FindMaster
) -> None:
    name = newest.name
    kept = [summary for summary in list_kept(newest, "partial") if summary.createdMs <= at_ms]
    if not kept or kept[-1].kind == "absent":
        return
    backup = Backup(repository, name, kept[-1].id)
    note = (newest.notes or {}).get(kept[-1].id)
    if note and note.doubt == "suspect":
        print(f"warning: {name}: backup may mix data from around a rollback", file=sys.stderr)
    if any(pin.cause != "flawed" for pin in backup.manifest.pins or []):
        print(f"warning: {name}: backup was made after the cluster lost data", file=sys.stderr)

    def place(group: str, file_name: str) -> Path:
        (destination / group).mkdir(exist_ok=True)
        return join_name(destination / group, file_name)

    if name.startswith("s3://"):
        write_bucket(backup, place("buckets", name.removeprefix("s3://")), find_master)
    elif name.startswith("fs:"):
        write_file_system(backup, place("fs", name.removeprefix("fs:")))
    elif name == "@state":
        read_master_keys(backup)  # The state contains secrets, so it is checked but not written.
    else:
        require(":" not in name, "unknown kind of subject")
        size = backup.manifest.backup.size
        write_sparse(place("volumes", f"{name}.img"), size, backup.read_image())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key_file", type=Path)
    parser.add_argument("bucket_directory", type=Path, help="the directory that contains kelp-*/")
    parser.add_argument("destination", type=Path, help="a new or empty directory")
    parser.add_argument("--at", type=int, default=1 << 64, metavar="MILLISECONDS")
    options = parser.parse_args()
    with reporting("cannot read the backups"):
        repository = Repository(options.key_file.read_text(), options.bucket_directory)
        root = repository.bucket / repository.root
        require(root.is_dir(), f"{root} does not exist; check the key and the prefix")
        options.destination.mkdir(parents=True, exist_ok=True)
        require(not any(options.destination.iterdir()), f"{options.destination} is not empty")
        series = list_series(repository)
        with reporting("inventory"):
            check_inventory(repository, series)
        find_master = cache(lambda *key: find_master_key(repository, series.get("@state"), *key))
        for name, newest in series.items():
            with reporting(name):
                write_subject(repository, newest, options.at, options.destination, find_master)
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
