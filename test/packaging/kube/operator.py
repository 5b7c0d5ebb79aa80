"""The objects with which RabbitMQ's cluster operator runs a RabbitmqCluster called "mq"."""

from .helm import Object
from .publisher import PASSWORD, USER
from .store import config_map, secret

PLUGINS = ["rabbitmq_peer_discovery_k8s", "rabbitmq_prometheus", "rabbitmq_management"]
LABELS = {"app.kubernetes.io/name": "mq"}
HOME = "/var/lib/rabbitmq"
GRACE = 604800
SKIP_LABEL = "skipPreStopChecks"
RESTRICTED = {"readOnlyRootFilesystem": True}

HTTP_PROBE = {
    "httpGet": {"port": "management", "path": "/api/health/checks/reached-target-cluster-size"}
}
REACHED_SIZE = "rabbitmqctl eval 'rabbit_nodes:reached_target_cluster_size().'"
LEGACY_PROBE = {"exec": {"command": ["/bin/bash", "-c", f'[[ "$({REACHED_SIZE})" == true ]]']}}

# The operator's scripts ignore most failures. These stop at the first, so that the test sees it.
SETUP = f"""
umask 077
cp /tmp/cookie/.erlang.cookie {HOME}/
cp /tmp/plugins/enabled_plugins /operator/
"""
PRE_STOP = f"""
[ -z "$(cat /etc/pod-info/{SKIP_LABEL})" ] || exit 0
for step in await_online_quorum_plus_one await_online_synchronized_mirror drain; do
    rabbitmq-upgrade $step -t {GRACE}
done
"""


def conf(settings: dict[str, object]) -> str:
    return "".join(f"{key} = {value}\n" for key, value in settings.items())


def plugin_list(plugins: list[str]) -> Object:
    return config_map("mq-plugins-conf", {"enabled_plugins": f"[{','.join(plugins)}]."})


def configuration(replicas: int) -> list[Object]:
    defaults = {
        "auth_mechanisms.1": "PLAIN",
        "auth_mechanisms.2": "AMQPLAIN",
        "cluster_formation.k8s.address_type": "hostname",
        "cluster_formation.k8s.host": "kubernetes.default",
        "cluster_formation.peer_discovery_backend": "rabbit_peer_discovery_k8s",
        "cluster_formation.target_cluster_size_hint": replicas,
        "cluster_name": "mq",
        "cluster_partition_handling": "pause_minority",
        "disk_free_limit.absolute": "2GB",
        "log.console": "true",
        "queue_master_locator": "min-masters",
    }
    # 80 percent of the default memory limit of 2 GiB.
    memory = {"total_memory_available_override_value": 1717986919}
    user = {"default_user": USER, "default_pass": PASSWORD}
    return [
        config_map("mq-server-conf", {"defaults": conf(defaults), "additional": conf(memory)}),
        plugin_list(PLUGINS),
        secret("mq-default-user", {"user": conf(user)}),
        # The operator's cookie has 32 characters of URL-safe Base64, and no line end.
        secret("mq-erlang-cookie", {".erlang.cookie": "-aZ_" * 8}),
    ]


def mounts(paths: dict[str, str]) -> list[Object]:
    """Takes VOLUME or VOLUME/SUBPATH for each mount path."""
    return [
        {"mountPath": path, "name": source.partition("/")[0], "subPath": source.partition("/")[2]}
        for path, source in paths.items()
    ]


def pod(startup_probe: Object) -> Object:
    shared = {f"{HOME}/": "home", f"{HOME}/mnesia/": "persistence", "/operator": "operator"}
    domain = ".$(K8S_SERVICE_NAME).$(MY_POD_NAMESPACE)"
    variables = {
        "K8S_SERVICE_NAME": "mq-nodes",
        "K8S_HOSTNAME_SUFFIX": domain,
        "RABBITMQ_ENABLED_PLUGINS_FILE": "/operator/enabled_plugins",
        "RABBITMQ_NODENAME": f"rabbit@$(MY_POD_NAME){domain}",
        "RABBITMQ_USE_LONGNAME": "true",
    }
    fields = {"MY_POD_NAME": "metadata.name", "MY_POD_NAMESPACE": "metadata.namespace"}
    ports = {"amqp": 5672, "management": 15672, "prometheus": 15692}
    files = {
        "/etc/pod-info/": "pod-info",
        "/etc/rabbitmq/conf.d/10-operatorDefaults.conf": "conf/defaults",
        "/etc/rabbitmq/conf.d/11-default_user.conf": "conf/user",
        "/etc/rabbitmq/conf.d/90-userDefinedConfiguration.conf": "conf/additional",
    }
    setup = {
        "name": "setup-container",
        "command": ["sh", "-ec", SETUP],
        "securityContext": RESTRICTED,
        "volumeMounts": mounts(shared | {"/tmp/cookie/": "cookie", "/tmp/plugins/": "plugins"}),
    }
    broker = {
        "name": "rabbitmq",
        "env": [
            *({"name": k, "valueFrom": {"fieldRef": {"fieldPath": v}}} for k, v in fields.items()),
            *({"name": k, "value": v} for k, v in variables.items()),
        ],
        "ports": [{"name": name, "containerPort": port} for name, port in ports.items()],
        "startupProbe": startup_probe,
        "readinessProbe": {"tcpSocket": {"port": "amqp"}},
        "lifecycle": {"preStop": {"exec": {"command": ["/bin/bash", "-ec", PRE_STOP]}}},
        "securityContext": RESTRICTED,
        "volumeMounts": mounts(shared | files),
    }
    sources = [{"configMap": {"name": "mq-server-conf"}}, {"secret": {"name": "mq-default-user"}}]
    label = {"path": SKIP_LABEL, "fieldRef": {"fieldPath": f"metadata.labels['{SKIP_LABEL}']"}}
    return {
        "securityContext": {"runAsUser": 999, "runAsNonRoot": True, "fsGroup": 0},
        "terminationGracePeriodSeconds": GRACE,
        "initContainers": [setup],
        "containers": [broker],
        "volumes": [
            {"name": "home", "emptyDir": {}},
            {"name": "operator", "emptyDir": {}},
            {"name": "conf", "projected": {"sources": sources}},
            {"name": "cookie", "secret": {"secretName": "mq-erlang-cookie"}},
            {"name": "plugins", "configMap": {"name": "mq-plugins-conf"}},
            {"name": "pod-info", "downwardAPI": {"items": [label]}},
        ],
    }


def objects(replicas: int, startup_probe: Object = HTTP_PROBE) -> list[Object]:
    service = {"clusterIP": "None", "publishNotReadyAddresses": True, "selector": LABELS}
    stateful_set = {
        "serviceName": "mq-nodes",
        "replicas": replicas,
        "podManagementPolicy": "Parallel",
        "template": {"metadata": {"labels": LABELS}, "spec": pod(startup_probe)},
        "volumeClaimTemplates": [{"metadata": {"name": "persistence"}}],
    }
    return [
        *configuration(replicas),
        {"kind": "Service", "metadata": {"name": "mq-nodes"}, "spec": service},
        {"kind": "StatefulSet", "metadata": {"name": "mq-server"}, "spec": stateful_set},
    ]
