"""What Python's tarfile and libarchive, which is bsdtar, read in archives: a line per entry.

Standard input is one archive after the other, each after its length (4 bytes, big-endian). For each of them and for
each of the two readers the answer is the lines of its entries, then a line "." or "! what went wrong".
"""

import ctypes
import io
import locale
import sys
import tarfile
import zlib

locale.setlocale(locale.LC_ALL, "C.UTF-8")
LIB = ctypes.CDLL("libarchive.so.13")
for name, answer in {
    "archive_read_new": ctypes.c_void_p,
    "archive_error_string": ctypes.c_char_p,
    "archive_entry_pathname": ctypes.c_char_p,
    "archive_entry_hardlink": ctypes.c_char_p,
    "archive_entry_symlink": ctypes.c_char_p,
    "archive_entry_size": ctypes.c_int64,
    "archive_entry_uid": ctypes.c_int64,
    "archive_entry_gid": ctypes.c_int64,
    "archive_entry_mtime": ctypes.c_int64,
    "archive_entry_mtime_nsec": ctypes.c_long,
    "archive_entry_rdevmajor": ctypes.c_uint64,
    "archive_entry_rdevminor": ctypes.c_uint64,
    "archive_read_data": ctypes.c_ssize_t,
}.items():
    getattr(LIB, name).restype = answer

KINDS = {0o100000: "-", 0o040000: "d", 0o120000: "l", 0o020000: "c", 0o060000: "b", 0o010000: "p"}
OF_TAR = {b"0": "-", b"\0": "-", b"7": "-", b"S": "-", b"1": "h", b"2": "l", b"3": "c", b"4": "b", b"5": "d", b"6": "p"}


def line(kind, path, link, mode, uid, gid, size, mtime, device, data, xattrs):
    """One entry, as `Line` in judges.rs has it."""
    path = b"/".join(part for part in path.split(b"/") if part not in (b"", b"."))
    device = "%d,%d" % device if kind in "cb" else "-"
    link = link if kind in "hl" else b""
    attributes = ",".join(sorted("%s=%s" % (name.hex(), value.hex()) for name, value in xattrs))
    return "%s %o %d:%d %d %s %d.%09d %s.%s %08x [%s]\n" % (
        kind, mode & 0o7777, uid, gid, size, device, *mtime, path.hex(), link.hex(), data, attributes)


def of_python(archive, out):
    """Reads with tarfile."""
    encoded = lambda text: text.encode("utf-8", "surrogateescape")
    try:
        with tarfile.open(fileobj=io.BytesIO(archive), mode="r:", encoding="utf-8", errors="surrogateescape") as tar:
            for entry in tar:
                begin, size = entry.offset_data, entry.size if entry.isreg() else 0
                mtime = entry.pax_headers.get("mtime")
                seconds = int(entry.mtime // 1)
                # A float has no room for nanoseconds.
                fraction = "0" if mtime is None else (mtime.partition(".")[2] + "0" * 9)[:9]
                fraction = int(fraction)
                if mtime is not None and mtime.startswith("-") and fraction:
                    fraction = 10**9 - fraction
                xattrs = [(encoded(key[13:]), encoded(value)) for key, value in entry.pax_headers.items()
                          if key.startswith("SCHILY.xattr.")]
                data = tar.extractfile(entry).read() if entry.sparse is not None else archive[begin:begin + size]
                out.append(line(
                    OF_TAR.get(entry.type, "?"), encoded(entry.name), encoded(entry.linkname), entry.mode, entry.uid,
                    entry.gid, size, (seconds, fraction), (entry.devmajor, entry.devminor),
                    zlib.crc32(data), xattrs))
        out.append(".\n")
    except Exception as error:  # what it is does not matter: it read no further
        out.append("! %s %s\n" % (type(error).__name__, str(error).replace("\n", " ")))


def attributes_of(entry):
    """The extended attributes of an entry of libarchive."""
    found = []
    LIB.archive_entry_xattr_reset(entry)
    name, value, size = ctypes.c_char_p(), ctypes.c_void_p(), ctypes.c_size_t()
    while LIB.archive_entry_xattr_next(entry, ctypes.byref(name), ctypes.byref(value), ctypes.byref(size)) == 0:
        found.append((name.value, ctypes.string_at(value, size.value)))
    return found


BUFFER = ctypes.create_string_buffer(1 << 16)


def of_libarchive(archive, out):
    """Reads with libarchive, as what bsdtar takes for a tar archive."""
    reader = ctypes.c_void_p(LIB.archive_read_new())
    LIB.archive_read_support_format_tar(reader)
    status = LIB.archive_read_open_memory(reader, archive, ctypes.c_size_t(len(archive)))
    entry = ctypes.c_void_p()
    while status >= -20:  # a warning
        status = LIB.archive_read_next_header(reader, ctypes.byref(entry))
        if status == 1 or status < -20:
            break
        hard, soft = LIB.archive_entry_hardlink(entry), LIB.archive_entry_symlink(entry)
        mode = LIB.archive_entry_mode(entry)
        kind = "h" if hard is not None else KINDS.get(mode & 0o170000, "?")
        data = total = 0
        # A size that is not there may be huge.
        while total < 1 << 20 and (length := LIB.archive_read_data(reader, BUFFER, ctypes.c_size_t(len(BUFFER)))) > 0:
            data, total = zlib.crc32(BUFFER[:length], data), total + length
        # Of a link or a directory it may say one.
        size = LIB.archive_entry_size(entry) if kind in "-h" else 0
        if total < size < 1 << 20:
            # The last hole is not read.
            data = zlib.crc32(bytes(size - total), data)
        mtime = LIB.archive_entry_mtime(entry), LIB.archive_entry_mtime_nsec(entry)
        device = LIB.archive_entry_rdevmajor(entry), LIB.archive_entry_rdevminor(entry)
        path = LIB.archive_entry_pathname(entry)
        out.append(line(
            kind, b"?" if path is None else path, hard or soft or b"", mode, LIB.archive_entry_uid(entry),
            LIB.archive_entry_gid(entry), size, mtime, device, data, attributes_of(entry)))
        if length < -20:
            status = length
            break
    text = (LIB.archive_error_string(reader) or b"").decode("utf-8", "replace").replace("\n", " ")
    out.append(".\n" if status in (0, 1) else "! %s\n" % text)
    LIB.archive_read_free(reader)


while length := sys.stdin.buffer.read(4):
    content = sys.stdin.buffer.read(int.from_bytes(length, "big"))
    lines = []
    of_python(content, lines)
    of_libarchive(content, lines)
    sys.stdout.write("".join(lines))
    sys.stdout.flush()
