"""Small upstreams in the layouts of distributions. The packages and indexes are synthetic."""

import gzip
import hashlib
import io
import os
import shutil
import tarfile
import time

from upstreams import write


def sha256(data):
    return hashlib.sha256(data).hexdigest()


def link(path, target):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)
    path.symlink_to(target)


def put(path, data):
    """Leaves a file that already has the content untouched."""
    if not path.is_file() or path.read_bytes() != data:
        write(path, data)


def archive(members):
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w:gz", format=tarfile.GNU_FORMAT) as tar:
        for name, text in members.items():
            member = tarfile.TarInfo(name)
            member.size = len(text)
            tar.addfile(member, io.BytesIO(text.encode()))
    return output.getvalue()


def set_age(path, seconds):
    os.utime(path, (time.time() - seconds,) * 2)


def rpm(directory, names, age=0):
    """Each layout function replaces a repository's index, and returns its path and that of the last package."""
    shutil.rmtree(directory / "repodata", ignore_errors=True)
    rows = ""
    for name in names:
        put(directory / f"Packages/{name}.rpm", name.encode())
        checksum = f'<checksum type="sha256">{sha256(name.encode())}</checksum>'
        rows += f'<package>{checksum}<location href="Packages/{name}.rpm"/></package>'
    primary = gzip.compress(f"<metadata>{rows}</metadata>".encode(), mtime=0)
    location, index = f"repodata/{sha256(primary)}-primary.xml.gz", directory / "repodata/repomd.xml"
    write(directory / location, primary)
    data = f'<checksum type="sha256">{sha256(primary)}</checksum><location href="{location}"/>'
    write(index, f"<repomd><data>{data}<timestamp>{int(time.time() - age)}</timestamp></data></repomd>")
    return index, directory / f"Packages/{names[-1]}.rpm"


def debian(directory, names, age=0):
    """A suite with Debian's links: indexes lead into `by-hash`, and `Release` into `zzz-dists`."""
    root, suite, text = directory.parent, directory.name, ""
    for name in names:
        package = f"pool/main/{name[0]}/{name}_1_amd64.deb"
        put(root / package, name.encode())
        text += f"Package: {name}\nFilename: {package}\nSize: {len(name)}\nSHA256: {sha256(name.encode())}\n\n"
    index, binary = gzip.compress(text.encode(), mtime=0), root / "dists" / suite / "main/binary-amd64"
    put(binary / "by-hash/SHA256" / sha256(index), index)
    link(binary / "Packages.gz", f"by-hash/SHA256/{sha256(index)}")
    date = time.strftime("%a, %d %b %Y %H:%M:%S UTC", time.gmtime(time.time() - age))
    sums = f" {sha256(index)} {len(index)} main/binary-amd64/Packages.gz\n"
    write(root / "zzz-dists" / suite / "Release", f"Date: {date}\nAcquire-By-Hash: yes\nSHA256:\n{sums}")
    link(root / "dists" / suite / "Release", f"../../zzz-dists/{suite}/Release")
    return root / "dists" / suite / "Release", root / package


def pacman(directory, names, age=0):
    """A repository of links into the shared pool."""
    members, index = {}, directory / f"os/x86_64/{directory.name}.db.tar.gz"
    for name in names:
        file = f"{name}-1-1-any.pkg.tar.zst"
        put(directory.parent / "pool/packages" / file, name.encode())
        link(index.with_name(file), f"../../../pool/packages/{file}")
        members[f"{name}-1-1/desc"] = f"%FILENAME%\n{file}\n\n%SHA256SUM%\n{sha256(name.encode())}\n"
    write(index, archive(members))
    set_age(index, age)
    link(index.with_name(f"{directory.name}.db"), index.name)
    return index.with_name(f"{directory.name}.db"), directory.parent / "pool/packages" / file


def alpine(directory, names, age=0):
    index = directory / "main/x86_64/APKINDEX.tar.gz"
    for name in names:
        put(index.with_name(f"{name}-1-r0.apk"), name.encode())
    text = "".join(f"C:Q1\nP:{name}\nV:1-r0\nS:{len(name)}\np:so:{name}\n\n" for name in names)
    write(index, archive({".SIGN.RSA.key": "signature"}) + archive({"DESCRIPTION": "main", "APKINDEX": text}))
    set_age(index, age)
    return index, index.with_name(f"{names[-1]}-1-r0.apk")


def images(directory, names, age=0):
    """A release directory of links into `.pool`, as Ubuntu has."""
    for name in names:
        put(directory.parent / f".pool/{name}.iso", name.encode())
        link(directory / f"{name}.iso", f"../.pool/{name}.iso")
    write(directory / "SHA256SUMS", "".join(f"{sha256(name.encode())} *{name}.iso\n" for name in names))
    set_age(directory / "SHA256SUMS", age)
    return directory / "SHA256SUMS", directory.parent / f".pool/{names[-1]}.iso"


def file_list(root, name="fullfiletimelist-demo", end="\n[End]\n"):
    """Writes Fedora's list of a tree. A time is the later of the modification and change times."""
    lines = ""
    for path in root.rglob("*"):
        found = path.lstat()
        kind = "l" if path.is_symlink() else "d" if path.is_dir() else "f"
        if path.name != name:
            lines += f"{max(found.st_mtime_ns, found.st_ctime_ns)}\t{kind}\t{found.st_size}\t{path.relative_to(root)}\n"
    write(root / name, f"[Version]\n2\n\n[Files]\n{lines}{end}")
