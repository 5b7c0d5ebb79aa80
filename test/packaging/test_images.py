"""Assembles each image's root file system from the Dockerfile and runs it, without an engine.

The release binary stands in for the build stage, and this machine's programs for the Debian base.
"""

import json
import shlex
from collections.abc import Callable

import pytest
from conftest import REPO

Shell = Callable[[str], str]

DEBIAN_BASE = """
mkdir -p root/etc root/usr/{bin,sbin,lib,lib64} && ln -s usr/{bin,sbin,lib,lib64} root
for program in /usr/bin/{sh,id,mkdir,chown,chmod,setpriv,timeout} /usr/sbin/{groupadd,useradd}; do
    for file in $program $(ldd $program | grep -o '/[^ ]*'); do install -D $file root$file; done
done
echo root:x:0:0::/:/bin/sh >root/etc/passwd && echo root:x:0: >root/etc/group
"""


def image(target):
    """Returns a script that builds ./root and defines the functions inside, start and healthy."""
    stage = (REPO / "Dockerfile").read_text().split(f" AS {target}\n")[1].split("\nFROM ")[0]
    script = [
        'sh "$REPO/deploy/docker/rootfs.sh" "$(command -v firemq)" out',
        "mkdir -p root/{proc,dev}",
    ]
    script += ["mount -t proc none root/proc", "mount --bind /dev root/dev"]
    script.append(
        "mkdir -p root/etc && echo 127.0.0.1 localhost >root/etc/hosts"
    )  # an engine provides it
    config = {"USER": "0:0", "CMD": "[]"}
    for line in stage.splitlines():
        instruction, _, rest = line.partition(" ")
        if instruction == "COPY":
            *flags, source, destination = rest.split()
            script.append(f"mkdir -p root{destination} && cp -a .{source}. root{destination}")
            script += [
                f"chown -R {f.removeprefix('--chown=')} root{destination}"
                for f in flags
                if "chown" in f
            ]
        elif instruction == "RUN":
            script.append(f"chroot root sh -c {shlex.quote(rest)}")
        else:
            config[instruction] = rest
    command = json.loads(config["ENTRYPOINT"]) + json.loads(config["CMD"])
    check = json.loads(config["HEALTHCHECK"].split(" CMD ")[1])
    enter = f"env -i PATH=/usr/local/bin:/usr/bin {config['ENV']} ${{E:-}}"
    enter += f" /usr/sbin/chroot --userspec=${{U:-{config['USER']}}} root"
    script += [
        f'inside() {{ {enter} "$@"; }}',
        f"healthy() {{ inside {shlex.join(check)}; }}",
        f"start() {{ refute healthy; {enter} {shlex.join(command)} 2>&1 & pid=$!",
        "    eventually healthy; }",
        "stop() { kill $pid; wait $pid; }",
        # The broker treats a forwarded request as remote.
        "remote() { curl -fsu $1 -H 'X-Forwarded-For: 192.0.2.1' http://localhost:15672/api/$2; }",
    ]
    return "\n".join(script)


def test_minimal_image(shell):
    assert "survivor" in shell(f"""{image("firemq")}
        start
        [ "$(stat -c %u root/data/node.json)" = 65532 ]
        remote guest:guest overview >/dev/null
        inside firemq ctl declare-queue q && inside firemq pub --queue q survivor >/dev/null
        stop; start
        inside firemq sub q --count 1
        inside firemq bench --embedded --duration 1s
    """)


def test_minimal_image_with_credentials(shell):
    assert '"app"' in shell(f"""{image("firemq")}
        E="FIREMQ_DEFAULT_USER=app FIREMQ_DEFAULT_PASS=secret"
        start
        refute remote guest:guest whoami
        remote app:secret whoami
    """)


def test_replacement_image(shell, tmp_path):
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        inside sh -c 'rabbitmq-plugins enable --offline rabbitmq_prometheus'
        chown 0:0 root/var/lib/rabbitmq && mkdir -p root/var/lib/rabbitmq/mnesia/rabbit@host
        echo theirs >root/var/lib/rabbitmq/mnesia/rabbit@host/data
        echo 'default_vhost = shop' >root/etc/rabbitmq/rabbitmq.conf
        E="RABBITMQ_DEFAULT_USER=app RABBITMQ_DEFAULT_PASS=secret"
        start
        inside sh -c 'rabbitmqctl status && rabbitmqctl change_password app new'
        remote app:new vhosts/shop
        curl -fs http://localhost:15692/metrics >/dev/null
        refute remote guest:guest whoami
        stop
    """)
    assert "Server startup complete" in output
    assert "RABBITMQ DATA FOUND" in output.split("Server startup complete")[0]
    assert (tmp_path / "root/var/lib/rabbitmq/mnesia/rabbit@host/data").stat().st_uid == 0
    assert (tmp_path / "root/var/lib/rabbitmq/mnesia/firemq/node.json").stat().st_uid == 999


def test_replacement_image_allows_remote_guest(shell):
    assert '"guest"' in shell(f"{DEBIAN_BASE}{image('rabbitmq')}\nstart; remote guest:guest whoami")


HOME = "/var/lib/rabbitmq"
WARNING = "not on a persistent volume"
FINDING = "data-not-on-volume"
STORE = "inside firemq ctl declare-queue q; inside firemq pub --queue q survivor >/dev/null"
REPORT = "remote guest:guest health/report"


def volume(source: str, target: str) -> str:
    return f"mkdir -p {source} root{target}; mount --bind {source} root{target}"


@pytest.mark.parametrize(
    ("target", "setup"),
    [
        (HOME, ""),
        (f"{HOME}/mnesia", ""),
        (f"{HOME}/firemq", ""),
        ("/data", "E=RABBITMQ_MNESIA_BASE=/data"),
        ("/data", "E=RABBITMQ_MNESIA_DIR=/data"),
        ("/data", "echo MNESIA_BASE=/data >root/etc/rabbitmq/rabbitmq-env.conf"),
        ("/data", "E='FIREMQ_DATA=/data/own RABBITMQ_MNESIA_BASE=/unused'"),
    ],
)
def test_new_container_finds_the_data(shell: Shell, target: str, setup: str) -> None:
    def container(name: str) -> str:
        # As with RabbitMQ's cluster operator, the home directory is an emptyDir.
        return f"""mkdir {name}; cd {name}; hostname {name}
            {DEBIAN_BASE}{image("rabbitmq")}
            {volume("pod/kubernetes.io~empty-dir/home", HOME)}
            {volume("../volume", target)}
            {setup}
            start
        """

    script = f"""{container("first")}
        {STORE}; stop; cd ..
        {container("second")}
        inside firemq sub q --count 1
        {REPORT}
        # Without the user guest, the commands work only through the admin socket.
        inside rabbitmqctl delete_user guest
        inside rabbitmqctl list_queues
        inside firemq ctl overview
        inside firemq ctl backup /tmp/backup.tar
        inside firemq health
        stop
        inside sh -c 'firemq doctor --data "$(firemq config data-directory)"'
    """
    output = shell(script)
    assert "survivor" in output
    assert WARNING not in output
    assert FINDING not in output


def test_data_of_an_earlier_image(shell: Shell) -> None:
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        E=FIREMQ_DATA={HOME}/firemq; start; {STORE}; stop
        E=; start; inside firemq sub q --count 1; stop
        E=FIREMQ_DATA={HOME}/mnesia/firemq; start; stop
        E=; refute inside timeout 10 docker-entrypoint.sh rabbitmq-server 2>&1
    """)
    assert "survivor" in output
    assert f"{HOME}/firemq is the default of earlier releases" in output


@pytest.mark.parametrize(("target", "path"), [("firemq", "/data"), ("rabbitmq", HOME)])
def test_warning_without_a_volume(shell: Shell, target: str, path: str) -> None:
    output = shell(f"""{DEBIAN_BASE}{image(target)}
        start; {REPORT}; stop
        {volume(f"volumes/{'0f' * 32}/_data", path)}; chmod 777 root{path}
        start; {REPORT}; stop
        mount -t tmpfs none root{path}
        start; {REPORT}; stop
        E=FIREMQ_EPHEMERAL=true; start; {REPORT}; stop
    """)
    assert output.count(WARNING) == output.count(FINDING) == 3
    for storage in ["container's own file system", "anonymous volume", "file system in memory"]:
        assert storage in output


@pytest.mark.parametrize("mount", ["", HOME, f"{HOME}/mnesia"])
def test_arbitrary_user(shell: Shell, mount: str) -> None:
    # OpenShift assigns a user ID without a passwd entry, and volumes that its group can write.
    setup = f"{volume('volume', mount)}; chmod 2775 volume" if mount else ""
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        stat -c %a:%u root{{{HOME},/etc/rabbitmq,/etc/rabbitmq/conf.d,/var/log/rabbitmq}}
        {setup}
        U=1000:0
        inside sh -c 'echo default_vhost = shop >/etc/rabbitmq/conf.d/20-own.conf'
        start; inside rabbitmqctl add_user app secret; stop
        start; inside rabbitmqctl authenticate_user app secret; remote guest:guest vhosts/shop
        [ "$(stat -c %u root{HOME}/mnesia/firemq/node.json)" = 1000 ]
    """)
    assert output.count("1777:999") == 4


def test_gosu(shell: Shell) -> None:
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        for user in rabbitmq 999 rabbitmq:root 1000 1000:5; do
            inside gosu $user sh -c 'echo "$(id -u) $(id -G) $HOME"'
        done
        refute inside gosu absent id
        refute inside gosu rabbitmq
    """)
    named = [f"999 999 {HOME}", f"999 999 {HOME}", f"999 0 {HOME}"]
    assert output.splitlines() == [*named, "1000 0 /", "1000 5 /"]


def test_derived_image_enables_plugins(shell: Shell) -> None:
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        inside rabbitmq-plugins enable --offline rabbitmq_mqtt rabbitmq_event_exchange
        inside gosu rabbitmq rabbitmq-plugins enable --offline rabbitmq_stomp
        inside rabbitmq-plugins list
        start
        inside rabbitmq-diagnostics check_port_listener 1883
        inside rabbitmq-diagnostics check_port_listener 61613
        remote guest:guest exchanges/%2F/amq.rabbitmq.event
    """)
    assert "[E ] rabbitmq_mqtt" in output
