"""Shared speakers and displays, with Snapcast, x11vnc and wayvnc. Requires root.

There is no sound card or monitor: snapclient writes to files, and the displays are Xvfb and a headless sway.
"""

import contextlib
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import tempfile
import time
import urllib.request
import wave
from pathlib import Path

import pytest
from accounts import PASSWORD, call, command, ok, own_key, person, policy
from conftest import made
from machines import Viewer
from nodes import BINARY, PATIENCE, wait_for
from prerequisites import without_programs
from servers import background

RATE = 44100
ENGINES = ("snapserver", "snapclient", "x11vnc")


@pytest.fixture(scope="module")
def nodes():
    """Clients use the last node, which shares nothing."""
    for cluster in made():
        for name in ("attic", "cellar", "entry"):
            cluster.add("--name", name, "--enable", "media")
        cluster.settle()
        yield cluster.nodes


def grant(node, directory, name, actions, resource):
    """Creates a user with one role, and returns a key."""
    (directory / "policy").write_text(policy(("Allow", actions, f"arn:stead:{resource}")))
    node.run("role", "create", name, str(directory / "policy"))
    return own_key(node, person(node, name, "--role", name))


def remote(node, key):
    variables = {"STEAD_ACCESS_KEY": key["access_key"], "STEAD_SECRET_KEY": key["secret_key"]}
    return variables | {"STEAD_SERVER": node.ready["endpoints"]["api"]}


def refused(node, key, *words):
    done = command(*words, check=False, **remote(node, key))
    assert done.returncode != 0, done.stdout
    return done.stderr


def engines(*nodes):
    """The process ids of the nodes' engines."""
    parents = ",".join(str(node.process.pid) for node in nodes)
    return subprocess.run(["pgrep", "-P", parents, "|".join(ENGINES)], capture_output=True, text=True, check=False).stdout.split()


def assert_isolated(processes):
    assert processes and all(os.readlink(f"/proc/{process}/ns/net") != os.readlink("/proc/self/ns/net") for process in processes)
    assert not re.search("|".join(ENGINES) + r"|:170[45]\s", subprocess.check_output(["ss", "-lntup"], text=True))


def ramp(frames):
    """Stereo samples in which every frame is unique."""
    return b"".join(struct.pack("<hh", 1 + index % 20000, 1 + index // 20000) for index in range(frames))


def write_wav(file, samples, width=2):
    with wave.open(str(file), "wb") as output:
        output.setparams((2, width, RATE, 0, "NONE", ""))
        output.writeframes(samples)
    return str(file)


def frames_of(samples):
    return [frame for frame in struct.iter_unpack("<hh", samples[: len(samples) // 4 * 4]) if frame != (0, 0)]


def assert_played(file, samples):
    """Snapcast repeats and drops frames to stay in sync, and skips some more on a busy machine."""
    heard, sent = frames_of(file.read_bytes()), frames_of(samples)
    assert set(heard) <= set(sent) and heard == sorted(heard, key=lambda frame: frame[::-1])
    print(f"{file.name}: {len(set(heard))} of {len(sent)} frames")
    assert len(set(heard)) > 0.8 * len(sent) and heard[-1] in sent[-RATE // 5 :]


def last_frame(file):
    """The frame that the speaker has just played."""
    with contextlib.suppress(OSError), file.open("rb") as samples:
        samples.seek(file.stat().st_size // 4 * 4 - 4)
        return struct.unpack("<hh", samples.read(4))
    return None


@contextlib.contextmanager
def playing(node, key, speakers):
    """Plays the sample value 0x4040 without end."""
    words = [BINARY, "speaker", "play", speakers, "-", "--raw", f"{RATE}:16:2"]
    with (
        open("/dev/zero") as zero,
        background("tr", "\\0", "@", stdin=zero, stdout=subprocess.PIPE) as source,
        background(*words, stdin=source.stdout, stderr=subprocess.PIPE, text=True, env=os.environ | remote(node, key)) as player,
    ):
        yield player


def test_speakers_on_two_nodes_play_in_sync(nodes, tmp_path):
    entry, files, samples = nodes[2], [tmp_path / "left", tmp_path / "right"], ramp(4 * RATE)
    for file, node in zip(files, ("attic", "cellar")):
        entry.run("speaker", "share", file.name, "--node", node, "--file", str(file))
    key, song = grant(entry, tmp_path, "listener", "speakers:Play", "speakers:::*"), write_wav(tmp_path / "song.wav", samples)
    offsets = []
    with background(BINARY, "speaker", "play", "left,right", song, "--json", stdout=subprocess.PIPE, env=os.environ | remote(entry, key)) as player:
        wait_for(lambda: len(engines(*nodes)) == 3)
        assert_isolated(engines(*nodes))
        assert not engines(entry)
        while player.poll() is None:
            left, right = map(last_frame, files)
            if left and right and left[1] and right[1]:
                offsets.append(abs(left[0] - right[0] + 20000 * (left[1] - right[1])) / RATE)
            time.sleep(0.02)
        assert json.load(player.stdout) == {"finished": True, "seconds": 4.0}
    wait_for(lambda: not engines(*nodes))
    for file in files:
        assert_played(file, samples)
    # The file player writes in steps, which limits the resolution.
    print(f"median offset: {sorted(offsets)[len(offsets) // 2]:.3f} s")
    assert sorted(offsets)[len(offsets) // 2] < 0.15

    # Like ffmpeg's, this header has no length.
    piped = bytearray(Path(write_wav(tmp_path / "short.wav", samples[: 8 * RATE])).read_bytes())
    piped[4:8] = piped[40:44] = b"\xff" * 4
    subprocess.run([BINARY, "--data", entry.data, "speaker", "play", "right", "-"], input=piped, check=True, timeout=PATIENCE)
    wait_for(lambda: not engines(*nodes))
    assert_played(files[1], samples[: 8 * RATE])


def test_a_pipe_may_pause_in_the_middle_of_a_frame(nodes, tmp_path):
    entry, file, samples = nodes[2], tmp_path / "out", ramp(4 * RATE)
    entry.run("speaker", "share", "study", "--node", "cellar", "--file", str(file))
    with background(BINARY, "--data", entry.data, "speaker", "play", "study", "-", "--raw", f"{RATE}:16:2", stdin=subprocess.PIPE) as player:
        player.stdin.write(samples[: 8 * RATE + 1])
        player.stdin.flush()
        wait_for(lambda: any(last_frame(file) or ()))
        # Longer than the idle timeouts of Snapcast and of the session.
        time.sleep(18)
        player.communicate(samples[8 * RATE + 1 :], PATIENCE)
        assert player.returncode == 0
    wait_for(lambda: not engines(*nodes))
    assert_played(file, samples)


def test_a_speaker_has_a_volume_and_one_user_until_access_ends(nodes, tmp_path):
    entry, file, song = nodes[2], tmp_path / "out", write_wav(tmp_path / "song.wav", ramp(100))
    key = grant(entry, tmp_path, "ana", "speakers:Play", "speakers:::kitchen")
    assert "STEAD-0925" in refused(entry, key, "speaker", "play", "kitchen", song)
    for name in ("kitchen", "hall"):
        entry.run("speaker", "share", name, "--node", "attic", "--file", str(file))
    assert [speaker["name"] for speaker in ok(entry, key, "GET", "media")["speakers"]] == ["kitchen"]
    assert "speakers:Play" in refused(entry, key, "speaker", "play", "kitchen,hall", song)
    assert call(entry, key, "DELETE", "speakers/kitchen").status == 403
    with playing(entry, key, "kitchen") as player:
        wait_for(lambda: last_frame(file) == (0x4040, 0x4040))
        busy = refused(entry, entry.ready, "speaker", "play", "kitchen", song, "--volume", "5")
        assert "STEAD-0926" in busy and "in use by ana" in busy
        assert re.search(r"kitchen\s+attic\s+100%\s+in use by ana", entry.run("speaker", "list").stdout)
        command("speaker", "volume", "kitchen", "50", **remote(nodes[1], key))
        wait_for(lambda: 0 < last_frame(file)[0] < 0x2020)
        entry.run("user", "set", "ana", "--remove-role", "ana")
        assert player.wait(PATIENCE) == 1
        # Sooner than the idle timeout.
        wait_for(lambda: not engines(*nodes), 10)
    with playing(entry, entry.ready, "hall") as player:
        wait_for(lambda: last_frame(file) == (0x4040, 0x4040))
        entry.run("speaker", "unshare", "hall")
        assert player.wait(PATIENCE) == 1 and "changed or removed" in player.stderr.read()
    with playing(entry, entry.ready, "kitchen") as player:
        wait_for(lambda: len(engines(*nodes)) == 2 and 0 < (last_frame(file) or (0,))[0] < 0x2020)
        os.kill(int(engines(*nodes)[0]), 9)
        assert player.wait(PATIENCE) == 1 and re.search("STEAD-0928.*snapserver", player.stderr.read())
    wait_for(lambda: not engines(*nodes))


def test_bad_input_gets_a_clear_error(nodes, tmp_path):
    entry, song = nodes[2], write_wav(tmp_path / "song.wav", ramp(100))
    entry.run("speaker", "share", "absent", "--node", "attic", "--soundcard", "hw:CARD=absent")
    entry.run("display", "share", "absent", "--node", "attic", "--x11", ":9876")
    (tmp_path / "song.mp3").write_bytes(b"ID3" + bytes(100))
    before = ok(entry, entry.ready, "GET", "media")
    for words, expected in [
        (f"speaker play absent {song}", "STEAD-0928.*snapclient.*Can't open"),
        (f"speaker play absent {tmp_path}/song.mp3", "STEAD-0927.*not a WAV.*ffmpeg"),
        (f"speaker play absent {write_wav(tmp_path / 'deep.wav', bytes(60), 3)}", "STEAD-0927.*24-bit"),
        (f"speaker play absent {song} --raw 44100:16:6", "STEAD-0927.*6 channels"),
        ("display connect absent", "STEAD-0928.*unable to open the X DISPLAY"),
        ("display connect absent --control", "STEAD-0925.*view-only"),
        ("speaker share a,b --node attic", "a name has"),
        ("speaker share new --node nowhere", "no node is called"),
        ("speaker share new --node attic --file relative", "must be absolute"),
        (f"speaker share new --node attic --file {tmp_path}/absent/out", "no directory"),
        ("speaker share new --node attic --run-as absent", "no such user"),
        ("display share new --node attic --x11 other:0", "must be local"),
        (f"display share new --node attic --view-socket {song}", "no socket at"),
    ]:
        assert re.search(expected, refused(entry, entry.ready, *words.split()), re.DOTALL), words
    assert ok(entry, entry.ready, "GET", "media") == before


def test_a_full_disk_fails_the_playback(nodes, tmp_path):
    entry, disk = nodes[2], tmp_path / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "disk", disk], check=True)
    try:
        entry.run("speaker", "share", "full", "--node", "attic", "--file", disk / "out")
        assert "is full" in refused(entry, entry.ready, "speaker", "play", "full", write_wav(tmp_path / "song.wav", ramp(48000)))
        entry.run("speaker", "unshare", "full")
    finally:
        subprocess.run(["umount", "--lazy", disk], check=True)


def test_a_socket_of_another_service_receives_nothing(nodes, tmp_path):
    entry = nodes[2]
    with socket.create_server(str(tmp_path / "s"), family=socket.AF_UNIX) as server:
        entry.run("display", "share", "other", "--node", "attic", "--view-socket", str(tmp_path / "s"))
        with background(BINARY, "--data", entry.data, "display", "connect", "other", stderr=subprocess.PIPE, text=True) as client:
            server.settimeout(PATIENCE)
            with server.accept()[0] as connection:
                connection.sendall(b"220 ")
                assert connection.recv(1) == b"" and "another service" in client.stderr.read()


@pytest.fixture
def x11(tmp_path):
    """A blue X11 display. Yields its name, and a function that returns the keys that it has received."""
    with background("Xvfb", "-displayfd", "1", "-screen", "0", "320x240x24", "-noreset", stdout=subprocess.PIPE, text=True) as server:
        name, log = f":{server.stdout.readline().strip()}", tmp_path / "keys"
        paint(name, "blue")
        with log.open("w") as output, background("xev", "-display", name, "-root", "-event", "keyboard", stdout=output):
            yield name, lambda: "".join(re.findall(r"KeyPress.*?keysym \w+, (\w+)", log.read_text(), re.DOTALL))


def paint(display, color):
    subprocess.run(["xsetroot", "-display", display, "-solid", color], check=True)


@contextlib.contextmanager
def forward(node, key, *words):
    """Runs `stead display connect`, and yields its port."""
    with background(BINARY, "display", "connect", *words, "--json", stdout=subprocess.PIPE, env=os.environ | remote(node, key)) as process:
        yield int(json.loads(process.stdout.readline())["address"].removeprefix("127.0.0.1:"))


def captured_color(port, directory):
    """The color of a pixel in a screenshot by gtk-vnc."""
    subprocess.run(["gvnccapture", "--quiet", f"127.0.0.1:{port - 5900}", directory / "screen.png"], check=True, timeout=PATIENCE)
    return tuple(subprocess.check_output(["pngtopnm", directory / "screen.png"])[-3:])


def is_disconnected(viewer):
    with contextlib.suppress(ConnectionError):
        viewer.input.read()
    return True


def test_an_x11_display_is_viewed_and_controlled_by_role(nodes, x11, tmp_path):
    entry, (display, keys) = nodes[2], x11
    watcher = grant(entry, tmp_path, "watcher", "displays:View", "displays:::tv")
    driver = grant(entry, tmp_path, "driver", "displays:*", "displays:::tv")
    entry.run("display", "share", "tv", "--node", "attic", "--x11", display, "--control", "--run-as", "nobody")
    entry.s3().create_bucket(Bucket="tvs")
    entry.run("display", "share", "tvs", "--node", "attic", "--x11", display)
    writer = own_key(entry, person(entry, "writer", "--role", "writer"))
    assert "displays:View" in refused(entry, writer, "display", "connect", "tv")
    assert ok(entry, writer, "GET", "media") == {"speakers": [], "displays": []}
    assert "without a role" in refused(entry, entry.json("key", "create", "script", "--bucket", "tvs"), "display", "connect", "tvs")
    assert "displays:Control" in refused(entry, watcher, "display", "connect", "tv", "--control")
    session = ok(entry, driver, "POST", "displays/tv/sessions", {"control": True})
    assert call(entry, watcher, "POST", f"displays/tv/sessions/{session}", {}).status == 403
    assert call(entry, watcher, "POST", f"displays/tv/sessions/{session.replace('control', 'view')}", {}).status == 410
    ok(nodes[1], driver, "POST", f"displays/tv/sessions/{session}", {"close": True})

    with forward(entry, watcher, "tv") as view_port, forward(nodes[1], driver, "tv", "--control") as control_port:
        assert captured_color(view_port, tmp_path) == (0, 0, 255)
        watching, driving = Viewer(view_port), Viewer(control_port)
        wait_for(lambda: len(engines(*nodes)) == 2)
        assert_isolated(engines(*nodes))
        assert {Path(f"/proc/{process}").owner() for process in engines(*nodes)} == {"nobody"}
        watching.press("w")
        paint(display, "red")
        wait_for(lambda: "100" in watching.colors())
        driving.press("d")
        assert wait_for(keys) == "d"

        entry.run("user", "set", "watcher", "--disable")
        assert is_disconnected(watching)
        wait_for(lambda: len(engines(*nodes)) == 1, 10)
        assert "100" in driving.colors()
        entry.run("display", "unshare", "tv")
        assert is_disconnected(driving)
        wait_for(lambda: not engines(*nodes), 10)


def test_the_console_shows_a_display(nodes, x11, tmp_path):
    entry, (display, keys) = nodes[2], x11
    entry.run("display", "share", "wall", "--node", "cellar", "--x11", display, "--control")
    entry.run("speaker", "share", "wall", "--node", "cellar")
    grant(entry, tmp_path, "browser", ["displays:*", "speakers:*"], "*:::wall")
    script = Path(os.environ["STEAD_COMPUTE_JS"]) / "media.mjs"
    with background("node", script, entry.ready["endpoints"]["web"], "browser", PASSWORD, os.environ.get("SCREENSHOTS", ""), stdin=subprocess.PIPE) as browser:
        assert wait_for(lambda: keys() or browser.poll(), 300) == "c"
        browser.stdin.close()
        assert browser.wait(300) == 0
    assert [speaker["volume"] for speaker in entry.json("speaker", "list") if speaker["name"] == "wall"] == [30]
    wait_for(lambda: not engines(*nodes))


def test_wayland_through_the_sockets_of_wayvnc(nodes, tmp_path):
    entry = nodes[2]
    with tempfile.TemporaryDirectory() as directory, contextlib.ExitStack() as stack:
        # sway refuses to run as root.
        shutil.chown(directory, "nobody")
        variables = {"XDG_RUNTIME_DIR": directory, "WLR_BACKENDS": "headless", "WLR_RENDERER": "pixman", "WAYLAND_DISPLAY": "wayland-1"}
        options = {"user": "nobody", "group": "nogroup", "extra_groups": [], "cwd": directory, "env": variables | {"HOME": directory, "PATH": os.defpath}}
        config = "xwayland disable\noutput * resolution 320x240 bg #00ff00 solid_color\nbindsym v exec touch v\nbindsym c exec touch c\n"
        Path(directory, "config").write_text(config)
        stack.enter_context(background("sway", "--config", "config", **options))
        wait_for(Path(directory, "wayland-1").exists)
        for name, more in (("view", ["--disable-input"]), ("control", [])):
            stack.enter_context(background("wayvnc", "--unix-socket", *more, f"{directory}/{name}", **options))
            wait_for(Path(directory, name).exists)
        entry.run("display", "share", "desk", "--node", "attic", "--control-socket", f"{directory}/control")
        assert "no view-only socket" in refused(entry, entry.ready, "display", "connect", "desk")
        entry.run("display", "share", "desk", "--node", "attic", "--control-socket", f"{directory}/control", "--view-socket", f"{directory}/view")
        with forward(entry, entry.ready, "desk") as view_port, forward(entry, entry.ready, "desk", "--control") as control_port:
            wait_for(lambda: captured_color(view_port, tmp_path) == (0, 255, 0))
            watching, driving = Viewer(view_port), Viewer(control_port)
            watching.press("v")
            wait_for(lambda: driving.press("c") or Path(directory, "c").exists())
            assert not Path(directory, "v").exists()
            entry.run("display", "unshare", "desk")
            assert is_disconnected(watching) and is_disconnected(driving)


def test_engines_end_with_the_module_and_their_absence_is_reported(cluster, tmp_path):
    node, file = cluster.found("--name", "only"), tmp_path / "out"

    def enable():
        node.run("module", "enable", "media")
        wait_for(lambda: node.run("speaker", "list", check=False).returncode == 0)

    enable()
    assert ok(node, node.ready, "GET", "media") == {"speakers": [], "displays": []}
    node.run("speaker", "share", "kitchen", "--node", "only", "--file", str(file))
    for end in (lambda: node.run("module", "disable", "media"), node.kill):
        enable()
        file.unlink(missing_ok=True)
        with playing(node, node.ready, "kitchen") as player:
            wait_for(lambda: last_frame(file) == (0x4040, 0x4040))
            with urllib.request.urlopen(f"{node.ready['endpoints']['api']}/metrics") as metrics:
                assert "stead_media_sessions 2" in metrics.read().decode()
            processes = engines(node)
            end()
            assert player.wait(PATIENCE) == 1
        states = ["ps", "-o", "state=", "-p", ",".join(processes)]
        wait_for(lambda: not subprocess.run(states, capture_output=True, text=True, check=False).stdout.strip("Z\n"))  # noqa: B023

    node.prefix = without_programs("snapclient")
    node.start()
    for words in (["play", "kitchen", write_wav(tmp_path / "song.wav", ramp(100))], ["share", "hall", "--node", "only"]):
        assert re.search("STEAD-0928.*apt install snapclient", refused(node, node.ready, "speaker", *words))
    wait_for(lambda: "apt install snapclient" in node.run("doctor", check=False).stdout)
