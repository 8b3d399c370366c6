"""Every TOML file that users write gets an error that names a pasted character or a wrong encoding."""

import pathlib

MISTAKES = {
    "[gc]\nretention_days\u00a0= 7\n".encode(): "Line 2, column 15 has a no-break space",
    "name = \u201cattic\u201d\n".encode(): "typographic quote",
    "[gc]\n".encode("utf-16"): "UTF-16",
    "[gc]\n# K\u00fcche\n".encode("latin-1"): "byte 0xFC on line 2",
}


def test_errors_name_the_cause(cluster):
    running, stopped = cluster.found(), cluster.new()
    file = pathlib.Path(stopped.data, "stead.toml")
    file.parent.mkdir(mode=0o700)
    for content, cause in MISTAKES.items():
        file.write_bytes(content)
        for done in (
            running.run("config", "apply", file, check=False),
            running.run("plan", "check", file, check=False),
            running.run("bench", "host", "--compare", file, check=False),
            stopped.run("up", "--listen", "127.0.0.1:0", check=False),
        ):
            assert done.returncode != 0 and cause in done.stderr, done


def test_errors_do_not_quote_secrets(cluster):
    node = cluster.found()
    file = pathlib.Path(node.data, "stead.toml")
    for line in ('secret = "hunter2', "secret = hunter2", 'secret\u00a0= "hunter2"', 'secret = "hunter2\\q"'):
        file.write_text(f"[[webhook]]\n{line}\n")
        for command in (["config", "apply", file], ["plan", "check", file], ["doctor"]):
            done = node.run(*command, check=False)
            assert "hunter2" not in done.stdout + done.stderr, done
    node.stop()
    done = node.run("up", "--listen", "127.0.0.1:0", check=False)
    assert "line 2" in done.stderr and "hunter2" not in done.stderr, done
