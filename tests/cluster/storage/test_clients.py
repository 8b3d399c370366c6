"""The clients' own tests, each against another node, while the other nodes die one after the other."""

import io
import os
import pathlib
import subprocess
import threading
import time

import boto3
import pytest
from boto3.s3.transfer import TransferConfig

CLIENTS = pathlib.Path(__file__).parents[2] / "clients"
# A killed leader is replaced within seconds; whoever asks meanwhile is to try again, as these clients do by default.
RETRIES = {"LOW_LEVEL_RETRIES": "20"}


class Deaths:
    """Kills one of these nodes after the other, leaders first, and has each back before the next."""

    def __init__(self, cluster, spared):
        self.cluster = cluster
        self.spared = spared
        self.count = 0
        self.failed = None
        self.enough = threading.Event()
        self.thread = threading.Thread(target=self._run)

    def __enter__(self):
        self.thread.start()
        return self

    def __exit__(self, *_):
        self.enough.set()
        self.thread.join()

    def _run(self):
        try:
            while not self.enough.is_set():
                self._one()
        except BaseException as failed:  # told by the test, which runs in another thread
            self.failed = failed

    def _one(self):
        others = [node for node in self.cluster.nodes if node is not self.spared]
        leader = self.cluster.leader()
        victim = leader if leader in others else others[self.count % len(others)]
        victim.kill()
        self.count += 1
        time.sleep(1)
        victim.start()
        self.cluster.settle(writing=True)


@pytest.mark.parametrize(
    "client, at",
    [("rclone", 0), pytest.param("restic", 1, marks=pytest.mark.full), pytest.param("s3cmd", 2, marks=pytest.mark.full)],
)
def test_clients_go_on_while_nodes_die(three, tmp_path, client, at):
    node = three.nodes[at]
    endpoint = node.ready["endpoints"]["s3"]
    given = {
        "STEAD_ENDPOINT": endpoint,
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": three.nodes[0].ready["access_key"],
        "AWS_SECRET_ACCESS_KEY": three.nodes[0].ready["secret_key"],
        "WORK": str(tmp_path),
    }
    with Deaths(three, node) as deaths:
        done = subprocess.run(
            ["bash", str(CLIENTS / f"{client}.sh")],
            env=os.environ | given | RETRIES,
            capture_output=True,
            text=True,
            timeout=600,
        )
    assert deaths.failed is None, deaths.failed
    assert done.returncode == 0, (done.stdout[-2000:], done.stderr[-2000:])
    assert deaths.count > 0


def test_boto3_goes_on_while_nodes_die(three):
    """Transfers in parts with the retries that boto3 makes by itself, as the AWS command line does."""
    node = three.nodes[1]
    s3 = boto3.client(
        "s3",
        endpoint_url=node.ready["endpoints"]["s3"],
        aws_access_key_id=three.nodes[0].ready["access_key"],
        aws_secret_access_key=three.nodes[0].ready["secret_key"],
        region_name="us-east-1",
    )
    parts = TransferConfig(multipart_threshold=5 << 20, multipart_chunksize=5 << 20)
    with Deaths(three, node) as deaths:
        s3.create_bucket(Bucket="box")
        sent = []
        while deaths.count < 3 and deaths.failed is None:
            sent.append(os.urandom(12 << 20))
            s3.upload_fileobj(io.BytesIO(sent[-1]), "box", f"k{len(sent)}", Config=parts)
        for number, body in enumerate(sent, 1):
            back = io.BytesIO()
            s3.download_fileobj("box", f"k{number}", back, Config=parts)
            assert back.getvalue() == body
    assert deaths.failed is None, deaths.failed
