"""nginx with the shipped configuration, in front of a cluster's web server."""

import re

from .devcluster import ROOT
from .ports import HOST, free_port, listens


def start_nginx(lab, cluster, key, certificate, without=""):
    """Returns its URL. `without` is a line to leave out."""
    folder, port = lab.folder(), free_port()
    web = cluster.folder / "config/web-1.toml"
    text = (ROOT / "cluster/config/nginx.conf").read_text()
    for old, new in {
        "127.0.0.1:7480": re.search('http_listen = "(.*)"', web.read_text())[1],
        "443": f"{HOST}:{port}", "/etc/sfmedir/web-key.pem": key,
        "/etc/sfmedir/web-certificate.pem": certificate, without: "",
    }.items():
        assert old in text
        text = text.replace(f" {old}", f" {new}")
    spools = "".join(f"{name}_temp_path .;"
                     for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (folder / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; events { worker_connections 4096; }"
        f" http {{ {spools}\n{text} }}")
    lab.start("/usr/sbin/nginx", "-p", folder, "-c", "nginx.conf", "-e", "stderr",
              ready=lambda: listens(port))
    cluster.use_proxy(url := f"https://{HOST}:{port}")
    return url
