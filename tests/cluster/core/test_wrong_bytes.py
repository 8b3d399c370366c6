"""A node that gives other bytes than a block's: whoever asked refuses them and takes the block from another one."""

import json
import os
import pathlib

import pytest
from botocore.exceptions import ClientError

from nodes import wait_for
from test_faults import FAILED

# Exclusive or with the polynomial of CRC-32C, first bit lowest, changes bytes and not their checksum.
SAME_CHECKSUM = bytes.fromhex("f176ec0501")


def place(node, body):
    """The pack that has a body of one block, and where; nothing where none has."""
    for pack in pathlib.Path(node.data, "blocks").glob("*.pack"):
        at = pack.read_bytes().find(body)
        if at >= 0:
            return pack, at
    return None


def change(node, body, pattern):
    """Changes a stored body on the disk of a node that runs, by exclusive or with a pattern."""
    pack, at = place(node, body)
    with open(pack, "r+b") as file:
        file.seek(at + 1000)
        before = file.read(len(pattern))
        file.seek(at + 1000)
        file.write(bytes(old ^ new for old, new in zip(before, pattern, strict=True)))


def test_a_block_that_is_not_what_it_is_called_is_refused_and_taken_from_another_node(three):
    honest = next(node for node in three.nodes if node is not three.leader())
    liar, reader = [node for node in three.nodes if node is not honest]
    s3 = reader.s3()
    s3.create_bucket(Bucket="box")
    body = os.urandom(200_000)
    s3.put_object(Bucket="box", Key="k", Body=body)
    s3.put_object(Bucket="box", Key="small", Body=b"small")
    wait_for(lambda: all(place(node, body) for node in three.nodes), otherwise="a copy is missing")
    change(liar, body, SAME_CHECKSUM)
    change(reader, body, b"\x10")

    # Only the one that gives other bytes is there to be asked.
    honest.stop()
    wait_for(lambda: reads(reader, "small") == b"small", otherwise="nothing is read any more")
    with pytest.raises(ClientError) as refused:
        s3.get_object(Bucket="box", Key="k")["Body"].read()
    assert refused.value.response["ResponseMetadata"]["HTTPHeaders"]["x-stead-code"] == "STEAD-0052"
    assert "discarding a block from a peer" in reader.log()

    honest.start()
    assert wait_for(lambda: reads(reader, "k")) == body
    assert reader.json("scrub")["damaged"] == []

    # The checksum did hold where the bytes were changed; the hash finds it, and the others mend it.
    found = json.loads(liar.run("scrub", "--json", check=False).stdout)["damaged"]
    assert [damage["why"] for damage in found] == ["the data does not match the block's CID"]
    assert wait_for(lambda: reads(liar, "k")) == body


def reads(node, key):
    """An object's bytes; nothing where they are refused."""
    try:
        return node.s3().get_object(Bucket="box", Key=key)["Body"].read()
    except FAILED:
        return None
