"""Assembles each image's root file system from the Dockerfile and runs it, without an engine.

The release binary stands in for the build stage, and this machine's programs for the Debian base.
"""

import json
import re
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
    assert "RABBITMQ DATA FOUND" not in output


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


HEALTH_PROBE = """
{ true, up } = { rabbit:is_booted(node()), up },
{ [], quiet } = { rabbit:alarms(), quiet },
[] /= rabbit_networking:active_listeners(),
healthy.
"""


@pytest.mark.parametrize(
    ("user", "launcher"),
    [("0:0", ""), ("0:0", "docker-entrypoint.sh"), ("1000:0", "docker-entrypoint.sh")],
)
def test_initialisation_script(shell: Shell, user: str, launcher: str) -> None:
    output = shell(f"""hostname mq; {DEBIAN_BASE}{image("rabbitmq")}
        U={user}; file={HOME}/mnesia/rabbit@mq.pid
        inside {launcher} rabbitmq-server -detached
        inside rabbitmqctl wait $file
        inside rabbitmqctl wait -P "$(cat root$file)"
        inside rabbitmqctl add_user app secret
        inside rabbitmqctl eval {shlex.quote(HEALTH_PROBE)}
        inside rabbitmq-diagnostics log_tail
        refute inside {launcher} rabbitmq-server -detached
        inside rabbitmqctl stop
        refute test -e root$file
        # The container then starts as usual, with the files that the script has left.
        inside docker-entrypoint.sh rabbitmq-server -detached
        inside rabbitmqctl shutdown
        start
        [ "$(cat root$file)" = $pid ]
        inside rabbitmqctl authenticate_user app secret
    """)
    assert "Server startup complete" in output.split("healthy\n")[1].split("Stopping")[0]
    assert "RABBITMQ DATA FOUND" not in output


# The forms that Testcontainers' modules for Java and Go run after the start.
TESTCONTAINERS_COMMANDS = """
rabbitmqadmin declare vhost name=v1
rabbitmqadmin declare vhost name=v2 tracing=true
rabbitmqadmin declare vhost_limit vhost=v1 name=max-connections value=1
rabbitmqadmin declare exchange name=x1 type=direct
rabbitmqadmin --vhost=v1 declare exchange name=x2 type=topic auto_delete=false internal=false \\
    durable=true 'arguments={}'
rabbitmqadmin declare queue name=q1
rabbitmqadmin --vhost=v1 declare queue name=q2 auto_delete=true durable=false \\
    'arguments={"x-message-ttl":1000}'
rabbitmqadmin declare binding source=x1 destination=q1
rabbitmqadmin --vhost=v1 declare binding source=x2 destination=q2 routing_key=k1 \\
    destination_type=queue 'arguments={}'
rabbitmqadmin declare user name=u1 password=p1 tags=
rabbitmqadmin declare user name=u2 password=p2 tags=administrator
rabbitmqadmin declare permission vhost=v1 user=u1 'configure=.*' 'write=.*' 'read=.*'
rabbitmqadmin declare policy 'name=policy one' pattern=^d priority=1 apply-to=queues \\
    'definition={"max-length":1}'
rabbitmqadmin declare policy --vhost=v2 name=p2 pattern=^x 'definition={"alternate-exchange":"a"}'
rabbitmqadmin declare operator_policy name=o1 pattern=^q1 priority=1 apply-to=queues \\
    'definition={"message-ttl":1000}'
rabbitmqadmin declare parameter component=federation-upstream name=f1 \\
    'value={"uri":"amqp://localhost"}'
rabbitmq-plugins enable rabbitmq_shovel rabbitmq_random_exchange
rabbitmq-plugins is_enabled rabbitmq_shovel --quiet
for kind in queues exchanges bindings users permissions operator_policies vhost_limits parameters
do rabbitmqadmin list $kind; done
rabbitmqadmin list policies --vhost=v2
"""


@pytest.mark.parametrize(
    "variables",
    [
        "RABBITMQ_DEFAULT_USER=guest RABBITMQ_DEFAULT_PASS=guest RABBITMQ_NODE_PORT=5672",
        "RABBITMQ_DEFAULT_USER=rabbitmq RABBITMQ_DEFAULT_PASS=rabbitmq",
    ],
)
def test_testcontainers(shell: Shell, variables: str) -> None:
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        E="{variables}"; start
        inside sh -ec {shlex.quote(TESTCONTAINERS_COMMANDS)}
        curl -s http://localhost:15672/cli/rabbitmqadmin
    """)
    for name in ["q1", "q2", "x1", "x2", "k1", "u1", "u2", "policy one", "p2", "o1", "f1"]:
        assert f"| {name} " in output
    assert '{"max-connections": 1}' in output
    assert "rabbitmq_shovel is enabled" in output
    assert "link the firemq binary" in output
    assert output.count("Server startup complete") == 1


@pytest.mark.parametrize("suffix", [".conf", ""])  # the module for Java omits it
def test_testcontainers_with_tls(shell: Shell, suffix: str) -> None:
    settings = """
        default_user = guest
        default_pass = guest
        listeners.tcp = none
        listeners.ssl.default = 5671
        ssl_options.cacertfile = /etc/rabbitmq/cert.pem
        ssl_options.certfile = /etc/rabbitmq/cert.pem
        ssl_options.keyfile = /etc/rabbitmq/key.pem
        ssl_options.depth = 1
        ssl_options.verify = verify_peer
        ssl_options.fail_if_no_peer_cert = false
    """
    output = shell(f"""{DEBIAN_BASE}{image("rabbitmq")}
        (cd root/etc/rabbitmq; echo '{settings}' >own.conf
        openssl req -x509 -newkey ed25519 -nodes -subj /CN=localhost -keyout key.pem -out cert.pem
        chmod 644 key.pem)
        E=RABBITMQ_CONFIG_FILE=/etc/rabbitmq/own{suffix}; start
        inside rabbitmqadmin declare queue name=q
        stop
    """)
    assert re.search(r"started TLS \(SSL\) listener on (\[::\]|0\.0\.0\.0):5671", output)
