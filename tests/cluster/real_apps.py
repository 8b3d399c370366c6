"""Images of Gitea (conda-forge), WordPress and MariaDB (Debian), and clients for them.

The programs are real, but the official images and their entry scripts are not run. Short scripts of our own have the same paths
and read the same variables, so the catalogue's templates run unchanged.
"""

import contextlib
import http.client
import io
import json
import re
import shutil
import ssl
import tarfile
from collections import namedtuple
from http.cookies import SimpleCookie
from pathlib import Path
from urllib.parse import unquote, urlencode, urljoin, urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from compute import busybox, layer, with_libraries

ENTRYPOINT = "/usr/local/bin/docker-entrypoint.sh"
PATH = "PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin"
USERS = {
    "etc/passwd": b"root:x:0:0::/:/bin/sh\nwww-data:x:33:33::/:/bin/sh\nmysql:x:999:999::/:/bin/sh\ngit:x:1000:1000::/var/lib/gitea/git:/bin/sh\n",
    "etc/group": b"root:x:0:\nwww-data:x:33:\nmysql:x:999:\ngit:x:1000:\n",
}
# A key's last value in the file is the one that counts.
GITEA_ENTRYPOINT = rb"""#!/bin/sh -e
mkdir -p "$HOME" "${GITEA_APP_INI%/*}"
[ -f "$GITEA_APP_INI" ] || printf 'RUN_USER = git\n[repository]\nSCRIPT_TYPE = sh\n[cron.update_checker]\nENABLED = false\n' > "$GITEA_APP_INI"
env | sed -n 's/_0X2E_/./g; s/^GITEA__\([^=]*\)__\([^=]*\)=/[\1]\n\2 = /p' >> "$GITEA_APP_INI"
exec "$@"
"""
MARIADB_ENTRYPOINT = b"""#!/bin/sh -e
options="--no-defaults --user=mysql --datadir=/var/lib/mysql --innodb-log-file-size=8M --skip-name-resolve"
[ -d /var/lib/mysql/mysql ] || mariadb-install-db $options --basedir=/usr --skip-test-db
cat > /tmp/init.sql <<END
create database if not exists $MARIADB_DATABASE;
grant all on $MARIADB_DATABASE.* to $MARIADB_USER identified by '$(cat "$MARIADB_PASSWORD_FILE")';
END
exec mariadbd $options --init-file=/tmp/init.sql --socket=/tmp/socket
"""
WP_CONFIG = b"""<?php
foreach (['HOST', 'NAME', 'USER'] as $key) define("DB_$key", getenv("WORDPRESS_DB_$key"));
define('DB_PASSWORD', file_get_contents(getenv('WORDPRESS_DB_PASSWORD_FILE')));
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') $_SERVER['HTTPS'] = 'on';
eval(getenv('WORDPRESS_CONFIG_EXTRA'));
require_once ABSPATH . 'wp-settings.php';
"""
APACHE_CONFIG = b"""ServerName localhost
Listen 0.0.0.0:80
User www-data
Group www-data
PidFile /tmp/apache.pid
ErrorLog /tmp/apache.log
DocumentRoot /var/www/html
DirectoryIndex index.php
StartServers 2
MinSpareServers 1
<Files *.php>
SetHandler application/x-httpd-php
</Files>
"""


def tree(source, target, owner):
    """A layer with a copy of a directory, whose links are followed."""

    def own(entry):
        entry.uid = entry.gid = owner
        return entry

    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", dereference=True) as tar:
        tar.add(source, target, filter=own)
    return archive.getvalue()


def base():
    return [busybox(), layer(USERS, [("usr/bin/env", "/bin/env")])]


def gitea():
    """The layers and the settings of an image, as for the next two functions."""
    program = shutil.which("gitea")
    assert program, "install gitea from conda-forge"
    git = str(Path(program).with_name("git"))
    files = {str(Path(path).resolve().parent / Path(path).name) if ".." in path else path: data for path, data in with_libraries(program, git).items()}
    links = [("usr/local/bin/gitea", program), *((f"usr/bin/{name}", git) for name in ("git", "git-upload-pack", "git-receive-pack"))]
    layers = [*base(), layer(files | {ENTRYPOINT: GITEA_ENTRYPOINT}, links, [("var/lib/gitea", 1000, 0o755)])]
    variables = [PATH, "HOME=/var/lib/gitea/git", "GITEA_WORK_DIR=/var/lib/gitea", "GITEA_CUSTOM=/var/lib/gitea/custom"]
    return layers, {"Entrypoint": [ENTRYPOINT], "Cmd": [], "Env": variables, "User": "1000:1000", "StopSignal": "SIGTERM"}


def mariadb():
    files = with_libraries("/usr/sbin/mariadbd", "/usr/bin/mariadb", "/usr/bin/my_print_defaults", "/usr/bin/resolveip")
    files["/usr/bin/mariadb-install-db"] = Path("/usr/bin/mariadb-install-db").read_bytes()
    files["/usr/local/bin/healthcheck.sh"] = b"#!/bin/sh\nexec mariadb --socket=/tmp/socket -e 'use app'\n"
    programs = layer(files | {ENTRYPOINT: MARIADB_ENTRYPOINT}, owned=[("var/lib/mysql", 999, 0o755)])
    layers = [*base(), programs, tree("/usr/share/mysql", "usr/share/mysql", 0)]
    return layers, {"Entrypoint": [ENTRYPOINT], "Cmd": [], "Env": [PATH], "StopSignal": "SIGTERM"}


def wordpress():
    (php,) = Path("/usr/lib/apache2/modules").glob("libphp*.so")
    modules = {name: str(php.with_name(f"mod_{name}.so")) for name in ("mpm_prefork", "authz_core", "dir")} | {"php": str(php)}
    extensions = [str(next(Path("/usr/lib/php").glob(f"*/{name}.so"))) for name in ("mysqlnd", "mysqli", "ctype", "posix", "opcache")]
    files = with_libraries("/usr/sbin/apache2", "/usr/bin/php", *modules.values(), *extensions)
    files["etc/php.ini"] = "".join(f"{'zend_' * ('opcache' in path)}extension={path}\n" for path in extensions).encode()
    files["etc/apache.conf"] = "".join(f"LoadModule {name}_module {path}\n" for name, path in modules.items()).encode() + APACHE_CONFIG
    files["usr/share/zoneinfo/UTC"] = Path("/usr/share/zoneinfo/UTC").read_bytes()
    files["usr/local/bin/apache2-foreground"] = b"#!/bin/sh\nexec apache2 -d /tmp -f /etc/apache.conf -DFOREGROUND\n"
    # The new volume starts with the image's files, so the script has nothing to copy.
    layers = [*base(), layer(files | {ENTRYPOINT: b'#!/bin/sh\nexec "$@"\n'}), tree("/usr/share/wordpress", "var/www/html", 33)]
    configuration = layer({"var/www/html/wp-config.php": WP_CONFIG}, owned=[("var/www/html", 33, 0o755)])
    return [*layers, configuration], {"Cmd": ["apache2-foreground"], "Env": [PATH, "PHPRC=/etc/php.ini"], "StopSignal": "SIGTERM"}


Page = namedtuple("Page", "status url text")


class Browser:
    """Verifies certificates, keeps each host's cookies, and follows redirects."""

    timeout = 60

    def __init__(self, ca):
        self.context, self.cookies = ssl.create_default_context(cadata=ca), {}

    def open(self, url, body=None, **headers):
        address = urlsplit(url)
        cookies = self.cookies.setdefault(address.hostname, {})
        sent = {name.replace("_", "-"): value for name, value in headers.items()}
        if cookies:
            sent["cookie"] = "; ".join(f"{name}={value}" for name, value in cookies.items())
        with contextlib.closing(http.client.HTTPSConnection(address.netloc, timeout=self.timeout, context=self.context)) as connection:
            connection.request("GET" if body is None else "POST", url.split(address.netloc, 1)[1], body, sent)
            response = connection.getresponse()
            text = response.read().decode()
        for header in response.headers.get_all("set-cookie", []):
            cookies.update({name: cookie.coded_value for name, cookie in SimpleCookie(header.split(";")[0]).items()})
        if response.status in (301, 302, 303, 307):
            return self.open(urljoin(url, response.getheader("location")))
        return Page(response.status, url, text)

    def json(self, url, value=None, **headers):
        body = json.dumps(value).encode() if isinstance(value, dict) else value
        page = self.open(url, body, **{"content_type": "application/json"} | headers)
        assert page.status < 300, page
        return json.loads(page.text)

    def approve(self, page, api, user, password):
        """Does what the console's sign-in page does, and returns to the app."""
        (token,) = re.findall(r"request=([^&]+)", unquote(page.url))
        session = self.json(f"{api}/api/v1/signin/password", {"user": user, "password": password})
        request = AWSRequest("POST", f"{api}/api/v1/oidc/authorizations", data=json.dumps({"request": token}).encode())
        S3SigV4Auth(Credentials(session["access_key"], session["secret_key"]), "stead", "stead").add_auth(request)
        return self.open(self.json(request.url, request.data, **request.headers)["url"])


class WordPress(Browser):
    def __init__(self, ca, url, password):
        super().__init__(ca)
        self.url = url
        form = urlencode({"log": "admin", "pwd": password, "redirect_to": f"{url}/wp-admin/admin-ajax.php?action=rest-nonce"})
        self.nonce = self.open(f"{url}/wp-login.php", form, content_type="application/x-www-form-urlencoded").text

    def publish(self, title):
        self.json(f"{self.url}/?rest_route=/wp/v2/posts", {"title": title, "status": "publish"}, x_wp_nonce=self.nonce)

    def titles(self):
        return {post["title"]["rendered"] for post in self.json(f"{self.url}/?rest_route=/wp/v2/posts&per_page=100")}

    def upload(self, name, text):
        """Returns the file's URL."""
        headers = {"x_wp_nonce": self.nonce, "content_type": "text/plain", "content_disposition": f"attachment; filename={name}"}
        return self.json(f"{self.url}/?rest_route=/wp/v2/media", text.encode(), **headers)["source_url"]
