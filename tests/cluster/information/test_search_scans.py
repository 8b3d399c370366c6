"""Scans, photos, mail and old office formats, with the real Tesseract, Poppler and LibreOffice."""

import re
import subprocess
import tempfile
from email.message import EmailMessage
from pathlib import Path

import pytest
from accounts import ok
from images import jpeg_size, png
from nodes import wait_for
from prerequisites import without_programs
from searching import found, indexed, printed, search, settle, skipped

LETTER = """Dear resident, the chimney sweep will inspect your boiler on the fourteenth of October.
Please keep the cellar accessible, and have the maintenance contract ready for his signature.
The inspection costs ninety euros, which we will collect together with the next quarterly payment."""
GERMAN = "Sehr geehrte Frau Müller, wir bestätigen Ihnen die Kündigung Ihrer Verträge für Strom und Fernwärme."


def scan(tmp_path, html):
    """A page at 300 dpi, as JPEG."""
    done = subprocess.run(["pdftoppm", "-r", "300", "-gray", "-jpeg", "-singlefile", "-"], input=printed(tmp_path, html), capture_output=True, check=True)
    return done.stdout


def scanned_pdf(*pages):
    """Each page is a JPEG and a printed line."""
    objects = [b"<</Type/Catalog/Pages 2 0 R>>", b"<</Type/Pages/Count %d/Kids[%b]>>" % (len(pages), b"".join(b"%d 0 R " % (3 + 3 * n) for n in range(len(pages))))]
    for picture, line in pages:
        first, content = len(objects) + 1, b"q 612 0 0 792 0 0 cm /I Do Q BT /F 9 Tf 40 20 Td (%b) Tj ET" % line
        resources = b"/Resources<</XObject<</I %d 0 R>>/Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>" % (first + 2)
        image = b"/Subtype/Image/Width %d/Height %d/ColorSpace/DeviceRGB/BitsPerComponent 8/Filter/DCTDecode" % jpeg_size(picture)
        objects.append(b"<</Type/Page/Parent 2 0 R/MediaBox[0 0 612 792]/Contents %d 0 R%b>>" % (first + 1, resources))
        objects += [b"<<%b/Length %d>>stream\n%b\nendstream" % (head, len(data), data) for head, data in [(b"", content), (image, picture)]]
    return b"%PDF-1.4\n" + b"".join(b"%d 0 obj%b endobj\n" % item for item in enumerate(objects, 1)) + b"trailer<</Root 1 0 R>>\n%%EOF\n"


@pytest.fixture(scope="module")
def letter(tmp_path_factory):
    return scan(tmp_path_factory.mktemp("letter"), f"<p>{LETTER}</p>")


def converted(tmp_path, source, kind):
    profile = f"-env:UserInstallation=file://{tmp_path}/profile"
    subprocess.run(["soffice", profile, "--headless", "--convert-to", kind, source], cwd=tmp_path, check=True, capture_output=True)
    return source.with_suffix(f".{kind}").read_bytes()


def test_scans_and_photos_are_read_page_by_page(cluster, tmp_path, letter):
    turned = scan(tmp_path, f'<p style="transform: rotate(90deg); width: 18cm; margin-top: 9cm">{LETTER.replace("boiler", "furnace")}</p>')
    (tmp_path / "letter.jpg").write_bytes(letter)
    subprocess.run(["heif-enc", "-q", "60", "-p", "preset=ultrafast", "-o", tmp_path / "letter.heic", tmp_path / "letter.jpg"], check=True)
    files = {
        "post.pdf": scanned_pdf((letter, b"Received by fax"), (scan(tmp_path, f"<p>{GERMAN}</p>"), b"")),
        "turned.jpg": turned,
        "phone.heic": (tmp_path / "letter.heic").read_bytes(),
        "beach.png": png(300, 200),
        # Tesseract would read the files that such a list names.
        "list.png": str(tmp_path / "letter.jpg").encode(),
    }
    node = cluster.found()
    status = indexed(node, "docs", files)
    assert [status[name] for name in ("indexed", "partial", "skipped", "other")] == [3, 0, 1, 1], status
    assert "not a picture" in skipped(node, "docs")["list.png"]
    assert sorted(found(node, "boiler")) == ["docs/phone.heic", "docs/post.pdf"]
    assert found(node, "furnace") == ["docs/turned.jpg"]
    for query, page in [("fax", 1), ("Vertrag Fernwärme", 2)]:
        assert [(hit["key"], hit["page"]) for hit in search(node, query)["hits"]] == [("post.pdf", page)], query
    words = set(re.findall(r"\w+", LETTER + " " + GERMAN))
    recognized = set(re.findall(r"\w+", ok(node, node.ready, "GET", "text/docs/post.pdf")["text"]))
    assert len(words & recognized) >= 0.95 * len(words), words - recognized
    assert all(node.s3().get_object(Bucket="docs", Key=key)["Body"].read() == body for key, body in files.items())


def test_mail_and_old_office_formats(cluster, tmp_path, letter):
    (tmp_path / "lease.md").write_text("# Tenancy\n\nThe dishwasher belongs to Müller.")
    (tmp_path / "costs.csv").write_text("dishwasher,4711\n")
    for kind in ("docx", "pptx"):
        subprocess.run(["pandoc", "-o", f"lease.{kind}", "lease.md"], cwd=tmp_path, check=True)
    sources = {"doc": "lease.docx", "rtf": "lease.docx", "ppt": "lease.pptx", "xls": "costs.csv"}
    files = {f"old.{kind}": converted(tmp_path, tmp_path / source, kind) for kind, source in sources.items()}
    message = EmailMessage()
    message["From"], message["Subject"] = "Landlord <office@example.org>", "Nebenkosten für März"
    message.set_content("See the enclosed papers.")
    message.add_attachment(files["old.doc"], "application", "octet-stream", filename="lease.doc")
    message.add_attachment(scanned_pdf((letter, b"")), "application", "pdf", filename="notice.pdf")
    message.add_attachment(b"PK\3\4", "application", "zip", filename="keys.zip")
    node = cluster.found()
    before = set(Path(tempfile.gettempdir()).glob("stead-documents-*"))
    status = indexed(node, "docs", {**files, "mail.eml": message.as_bytes(), "cut.doc": files["old.doc"][:2000]})
    reasons = skipped(node, "docs")
    assert (status["indexed"], status["partial"], sorted(reasons)) == (5, 1, ["cut.doc", "mail.eml"]), reasons
    assert "attachment" in reasons["mail.eml"] and "damaged" in reasons["cut.doc"]
    assert sorted(found(node, "dishwasher")) == sorted(f"docs/{name}" for name in [*files, "mail.eml"])
    assert all(found(node, query) == ["docs/mail.eml"] for query in ("landlord", "März", "enclosed", "chimney"))
    assert set(Path(tempfile.gettempdir()).glob("stead-documents-*")) <= before


def test_a_deleted_scan_stops_its_ocr(cluster, letter):
    node = cluster.found()
    indexed(node, "docs", {})
    node.s3().put_object(Bucket="docs", Key="long.pdf", Body=scanned_pdf(*[(letter, b"Received")] * 200))
    wait_for(lambda: found(node, "received"))
    node.s3().put_object(Bucket="docs", Key="photo.jpg", Body=letter)
    node.run("rm", "docs/long.pdf")
    assert settle(node, 60)["docs"]["indexed"] == 1


def test_missing_programs_are_named_and_used_once_they_exist(cluster, letter):
    node = cluster.new()
    usual, node.prefix = node.prefix, [*without_programs("tesseract", "soffice"), *node.prefix]
    cluster.nodes.append(node.start())
    files = {"stamped.pdf": scanned_pdf((letter, b"Received")), "photo.jpg": letter, "old.rtf": rb"{\rtf1 lease}", "film.mp4": "film"}
    status = indexed(node, "docs", files)
    groups = sorted((group["files"], group["partial"], (group["package"] or "").split("-")[0]) for group in status["unread"])
    assert groups == [(1, False, ""), (1, False, "libreoffice"), (1, False, "tesseract"), (1, True, "tesseract")]
    assert found(node, "received") == ["docs/stamped.pdf"] and "tesseract-ocr" in node.run("index", "list").stdout
    assert len(node.json("index", "skipped", "docs", "--all")["items"]) == len(files)

    node.stop()
    node.prefix = usual
    node.start()
    node.run("config", "set", "search.ocr_languages", "eng+xho")
    node.run("index", "add", "docs")
    assert {group["package"] for group in settle(node)["docs"]["unread"]} == {"tesseract-ocr-xho", None}
    node.run("config", "set", "search.ocr_languages", "eng")
    node.run("config", "set", "search.ocr_pictures", "false")
    node.run("index", "add", "docs", "--wait")
    assert found(node, "chimney") == ["docs/stamped.pdf"] and found(node, "lease") == ["docs/old.rtf"]
    assert skipped(node, "docs") == {}
