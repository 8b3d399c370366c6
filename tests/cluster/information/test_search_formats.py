"""Documents that real programs wrote, and damaged or hostile ones."""

import io
import subprocess
import zipfile
import zlib

import openpyxl
from openpyxl.comments import Comment
from searching import found, indexed, printed, search, skipped
from usage import memory_mib

MARKDOWN = """# Tenancy

The **dish**washer's certiﬁcate covers Müller & Söhne.[^1]

| Item | Cost |
|------|------|
| Radiator | 4711 |

[^1]: Footnoted clause.
"""
PAGES = """<p>The efficient office keeps a <b>dish</b>washer.</p>
<p style="break-before: page; letter-spacing: .4px">Müller pays the deposit. Договор аренды.</p>"""


def archive(parts):
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w", zipfile.ZIP_DEFLATED) as file:
        for name, data in parts.items():
            file.writestr(name, data)
    return output.getvalue()


def pdf(content, note=b""):
    """One page with a deflated content stream, and without a cross-reference table."""
    return (
        b"%PDF-1.4\n1 0 obj<</Type/Catalog/Pages 2 0 R>>endobj\n2 0 obj<</Type/Pages/Kids[3 0 R]/Count 1>>endobj\n"
        b"3 0 obj<</Type/Page/Parent 2 0 R/MediaBox[0 0 200 200]/Contents 4 0 R"
        + b"/Annots[<</Subtype/Text/Rect[0 0 9 9]/Contents(%b)>>]" % note
        + b"/Resources<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/Helvetica>>>>>>>>endobj\n"
        + b"4 0 obj<</Filter/FlateDecode/Length %d>>stream\n" % len(content)
        + content
        + b"\nendstream endobj\ntrailer<</Root 1 0 R>>\n%%EOF\n"
    )


def test_office_files_and_pages(cluster, tmp_path):
    node, files = cluster.found(), {}
    for kind in ("docx", "odt", "pptx", "epub", "html"):
        path = tmp_path / f"lease.{kind}"
        subprocess.run(["pandoc", "-s", "--metadata=title=Lease", "-o", path], input=MARKDOWN.encode(), check=True)
        files[path.name] = path.read_bytes()
    book, saved = openpyxl.Workbook(), io.BytesIO()
    book.active.append(["Dishwasher certificate", "Müller & Söhne"])
    book.create_sheet().append(["Radiator", 4711, "=SUM(B1)"])
    book.active["A1"].comment = Comment("Footnoted", "Author")
    book.save(saved)
    files["lease.xlsx"] = saved.getvalue()
    assert indexed(node, "docs", files)["indexed"] == len(files)
    for query in ("dishwasher", "certificate", '"muller sohne"', '"radiator 4711"', "footnoted"):
        assert sorted(found(node, query)) == sorted(f"docs/{name}" for name in files), query
    assert found(node, "SUM font xmlns") == []


def test_pdf_hits_name_their_page(cluster, tmp_path):
    node = cluster.found()
    kerned = b"BT /F 12 Tf 10 100 Td [(W) 80 (ater) -300 (main-)] TJ 0 -14 Td (tenance) Tj ET"
    indexed(node, "docs", {"printed.pdf": printed(tmp_path, PAGES), "kerned.pdf": pdf(zlib.compress(kerned), b"sticky note")})
    for query, page in [('"efficient office keeps a dishwasher"', 1), ('"pays the deposit"', 2), ("аренды", 2)]:
        assert [(hit["key"], hit["page"]) for hit in search(node, query)["hits"]] == [("printed.pdf", page)], query
    assert found(node, '"water maintenance"') == found(node, "sticky") == ["docs/kerned.pdf"]


def test_right_to_left_pages_are_read_in_their_order(cluster, tmp_path):
    lines = ["חוזה השכירות מסתיים ביום 31 באוגוסט", "שָׁלוֹם עֲלֵיכֶם", "فاتورة الكهرباء لا تشمل Stead لشهر مارس", "قرارداد اجاره یک ساله"]
    node = cluster.found()
    indexed(node, "docs", {"printed.pdf": printed(tmp_path, "".join(f'<p dir="rtl">{line}</p>' for line in lines))})
    for line in lines:
        assert found(node, f'"{line}"') == ["docs/printed.pdf"], (line, search(node, "printed")["hits"][0]["text"])


def test_unreadable_documents_are_skipped_and_reported(cluster):
    node, packer = cluster.found(), zlib.compressobj(1)
    bomb = b"".join(packer.compress(b" " * (1 << 20)) for _ in range(700)) + packer.flush()
    word = archive({"word/document.xml": "<w:p><w:t>fine</w:t></w:p>"})
    cases = {
        "cut.pdf": (b"%PDF-1.7\n1 0 obj", "damaged"),
        "drawing.pdf": (pdf(zlib.compress(b"0 0 9 9 re f")), "no text"),
        "bomb.pdf": (pdf(bomb), "512 MiB of memory"),
        "cut.docx": (word[:-30], "damaged"),
        "bomb.docx": (archive({"word/document.xml": b" " * (257 << 20)}), "256 MiB"),
        "old.doc": (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", "LibreOffice"),
        "binary.txt": (bytes(range(256)), "not text"),
        "huge.txt": (b"a " * (9 << 20), "larger than 16 MiB"),
    }
    status = indexed(node, "docs", {"fine.docx": word, **{key: body for key, (body, _) in cases.items()}})
    reasons = skipped(node, "docs")
    assert (status["indexed"], status["skipped"]) == (1, len(cases)), reasons
    assert all(expected in reasons[key] for key, (_, expected) in cases.items()), reasons
    assert found(node, "fine") == ["docs/fine.docx"]
    assert memory_mib(node.process.pid, "VmHWM") < 400
