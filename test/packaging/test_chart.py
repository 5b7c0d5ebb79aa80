"""Checks the Helm chart's output, and the plain manifests that are generated from it."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml
from kube import helm
from kube.helm import CHART, REPO, Object, find, render

SOURCE = REPO / "deploy/helm"
VALUES = {"auth": {"existingSecret": "firemq"}}
NAMES = ["everything", "tls-only", "restore", "recover", "bucket", "bucket-role"]
SAMPLES = {name: helm.sample(name) for name in NAMES} | {
    path.stem: yaml.safe_load(path.read_text())
    for path in sorted(REPO.glob("deploy/kubernetes/values/*.yaml"))
}
UNKNOWN_ALERT = SAMPLES["everything"]["metrics"] | {
    "prometheusRule": {"enabled": True, "disabledAlerts": ["FireMQAbsent"]}
}
TLS = {"tls": {"existingSecret": "certificate"}}


def decode(manifests: str) -> subprocess.CompletedProcess[str]:
    program = REPO / ".cache/bin/kubetypes"
    return subprocess.run([program], input=manifests, capture_output=True, text=True, check=False)


def selects(selector: Object, labels: dict[str, str]) -> bool:
    return selector["matchLabels"].items() <= labels.items()


@pytest.mark.parametrize("name", SAMPLES)
def test_output_is_valid(name: str) -> None:
    lint = helm.run("lint", "--strict", CHART, values=SAMPLES[name])
    assert lint.returncode == 0, lint.stdout + lint.stderr
    manifests = helm.template(SAMPLES[name])
    decoded = decode(manifests)
    assert decoded.returncode == 0, decoded.stderr
    assert decoded.stdout.split() == [item["kind"] for item in helm.parse(manifests)]


def test_defaults_pass_lint() -> None:
    assert helm.run("lint", "--strict", SOURCE).returncode == 0


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("livenessProbe:", "livelinessProbe:"),
        ("podMetricsEndpoints:", "endpoints:"),
        ("maxSkew: 1", "maxSkew: one"),
    ],
)
def test_validation_finds_mistakes(right: str, wrong: str) -> None:
    assert decode(helm.template(SAMPLES["everything"]).replace(right, wrong)).returncode == 1


def test_package_matches_the_source() -> None:
    values = SAMPLES["everything"]
    assert helm.template(values) == helm.template(values, chart=SOURCE)


def test_chart_has_the_current_version() -> None:
    version = re.search(r'Version = "(.+)"', (REPO / "server/version.go").read_text())[1]
    chart = yaml.safe_load((SOURCE / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version


def test_release_configuration(tmp_path: Path) -> None:
    # The check reads the name of a Git remote, which a clone may lack. It does not contact it.
    script = "git init --quiet; git remote add origin https://github.com/firemq/firemq"
    subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)
    subprocess.run(["goreleaser", "check", REPO / ".goreleaser.yaml"], cwd=tmp_path, check=True)
    job = yaml.safe_load((REPO / ".github/workflows/release.yml").read_text())["jobs"]["images"]
    assert {row["target"] for row in job["strategy"]["matrix"]["include"]} == {"firemq", "rabbitmq"}
    assert job["steps"][-1]["with"]["platforms"] == "linux/amd64,linux/arm64"


@pytest.mark.parametrize(
    ("values", "error"),
    [
        ({"replica": 5}, "replica"),
        ({"auth": {"existingSecret": "firemq", "password": "x"}}, "password"),
        ({"config": {"users": {"default_pass": "x"}}}, "use auth.existingSecret"),
        ({"config": {"ldap": {"other_password": "x"}}}, "from a Secret in extraEnv"),
        ({"rabbitmqConf": "auth_ldap.other_bind.password = x"}, "write $(NAME)"),
        ({"advancedConfig": '[{rabbit, [{default_pass, <<"x">>}]}].'}, "default_pass in advanced"),
        ({"advancedConfig": '[{ldap, [{other_bind, {"cn=a", "x"}}]}].'}, "other_bind in advanced"),
        ({"config": {"limits": {"memory": "2GiB"}}}, "use a percentage"),
        ({"config": {"oauth": {"http_passwords": False}}, "backup": {"enabled": True}}, "logs in"),
        ({"config": {"listeners": {"mqtt": 1883}}}, "use listeners"),
        ({"rabbitmqConf": "heartbeat = 5\n default_pass = x"}, "use auth.existingSecret"),
        ({"rabbitmqConf": "mqtt.listeners.tcp.1 = 1884"}, "use listeners"),
        ({"rabbitmqConf": "vm_memory_high_watermark.relative = 0.5"}, "use config.limits.memory"),
        ({"mode": "standalone"}, "independent brokers"),
        ({"service": {"single": True}}, "needs mode standalone"),
        ({"listeners": {"mqtts": True}}, "set tls.existingSecret"),
        (TLS, "no listener uses"),
        ({"definitions": {"existingSecret": "a", "existingConfigMap": "b"}}, "two sources"),
        ({"external": {"listeners": ["mqtt"]}}, "disabled listener"),
        ({"listeners": {"kafka": True}, "external": {"listeners": ["kafka"]}}, "external.host"),
        ({"metrics": {"enabled": True}}, "networkPolicy.metrics"),
        ({"metrics": {"podMonitor": {"enabled": True}}}, "needs metrics.enabled"),
        ({"metrics": {"prometheusRule": {"enabled": True}}}, "PodMonitor's job"),
        ({"listeners": {"http": False}, "backup": {"enabled": True}}, "uses the HTTP API"),
        (SAMPLES["tls-only"] | {"config": {}}, "no client certificate"),
        ({"restore": {"archive": "backup.tar"}}, "set stopped to true"),
        (SAMPLES["recover"] | {"stopped": False}, "set stopped to true"),
        (SAMPLES["recover"] | {"maintenance": {"command": "doctor"}}, "set maintenance.pod"),
        (SAMPLES["recover"] | {"networkPolicy": {}}, "networkPolicy.metrics"),
        ({"metrics": {"podMonitor": {"existingSecret": "a"}}}, "needs metrics.podMonitor.enabled"),
        ({"rabbitmqConf": "#" * 250_000}, "set sharedConfig"),
        (SAMPLES["everything"] | {"metrics": UNKNOWN_ALERT}, "unknown alerts: FireMQAbsent"),
        ({"config": {"bucket": {"secret_key": "x"}}}, "use bucket"),
        ({"bucket": {"url": "s3://key:secret@acme", "role": True}}, "/bucket/url"),
        ({"bucket": {"url": "s3://acme"}}, "one source of credentials"),
        ({"bucket": {"url": "file:///backup", "kmsKey": "k"}}, "only to s3://"),
        ({"bucket": {"keep": "48h"}}, "set bucket.url"),
        ({"restore": {"ifEmpty": True}}, "set restore.url"),
        (SAMPLES["bucket"] | {"mode": "cluster"}, "must copy from its peers"),
        (SAMPLES["bucket"] | {"bucket": {"role": True}}, "clear restore.takeOver for a drill"),
        (SAMPLES["bucket-role"] | {"stopped": False}, "set stopped to true"),
        (SAMPLES["bucket-role"] | {"restore": {"url": "s3://acme/mq/"}}, "not be backed up"),
        (SAMPLES["bucket-role"] | {"restore": {"url": "s3://acme/old"}}, "network.no_links"),
    ],
)
def test_values_without_effect_are_refused(values: Object, error: str) -> None:
    done = helm.run("template", "firemq", CHART, values=VALUES | values)
    assert done.returncode != 0
    assert error in done.stderr


def test_password_can_come_from_a_variable() -> None:
    line = "auth_ldap.other_bind.password = $(LDAP_PASSWORD)"
    assert line in helm.template(VALUES | {"rabbitmqConf": line})


def test_scaling_restarts_no_pod() -> None:
    one, five = (find(render(VALUES | {"replicas": n}), "StatefulSet") for n in [1, 5])
    assert one["spec"]["template"] == five["spec"]["template"]
    changed = find(render(VALUES | {"config": {"log": {"level": "warn"}}}), "StatefulSet")
    assert changed["spec"]["template"] != one["spec"]["template"]


def test_restore_has_the_brokers_bucket_settings() -> None:
    pod = find(render(SAMPLES["bucket"]), "StatefulSet")["spec"]["template"]["spec"]
    [restore], [broker] = pod["initContainers"], pod["containers"]
    names = {variable["name"].removeprefix("FIREMQ_BUCKET_") for variable in restore["env"]}
    keys = {"KMS_KEY", "ACCESS_KEY", "SECRET_KEY"}
    assert names == keys | {"ENDPOINT", "REGION", "CA_FILE", "NO_PROXY"}
    for field in ["env", "volumeMounts"]:
        assert all(item in broker[field] for item in restore[field])
    assert {"name": "FIREMQ_BUCKET_KEEP", "value": "48h"} in broker["env"]


def test_only_the_broker_and_the_restore_get_the_role() -> None:
    objects = render(SAMPLES["bucket-role"] | {"backup": {"enabled": True}})
    account = find(objects, "ServiceAccount")["metadata"]
    assert "eks.amazonaws.com/role-arn" in account["annotations"]
    users = [item for item in objects if "serviceAccountName" in str(item)]
    assert [item["kind"] for item in users] == ["StatefulSet", "Job"]
    for item in users:
        pod = item["spec"]["template"]["spec"]
        [container] = pod["containers"]
        assert pod["serviceAccountName"] == account["name"]
        assert {"name": "FIREMQ_BUCKET_CREDENTIALS", "value": "role"} in container["env"]
    flags = ["--discard-offloaded", "--at=2027-01-05T09:30:00Z", "--writer=0a1b2c3d"]
    assert container["args"][-3:] == flags


def test_values_of_a_chart_without_buckets_can_be_reused() -> None:
    absent = dict.fromkeys(["url", "takeOver", "at", "writer", "ifEmpty"])
    assert render(VALUES | {"bucket": None, "restore": absent}) == render(VALUES)


def test_network_policy() -> None:
    objects = render(SAMPLES["everything"])
    broker = find(objects, "StatefulSet")["spec"]["template"]["metadata"]["labels"]
    job = find(objects, "CronJob")["spec"]["jobTemplate"]["spec"]["template"]["metadata"]["labels"]
    policy = find(objects, "NetworkPolicy")["spec"]
    assert selects(policy["podSelector"], broker)
    assert not selects(policy["podSelector"], job)

    def ports(labels: dict[str, str]) -> set[int]:
        """Returns the ports that a pod of the same namespace may reach."""
        allowed = set()
        for rule in policy["ingress"]:
            peers = [peer["podSelector"] for peer in rule.get("from", []) if "podSelector" in peer]
            if "from" not in rule or any(selects(peer, labels) for peer in peers):
                allowed |= {port["port"] for port in rule["ports"]}
        return allowed

    external = {5671, 5551, 9093}
    listeners = {port["port"] for port in find(objects, "Service", "firemq")["spec"]["ports"]}
    assert ports({}) == external
    assert ports(job) == external | {15672}
    assert ports({"team": "shop"}) == listeners
    assert ports(broker) == listeners | {25672}


@pytest.mark.parametrize("stopped", [False, True])
def test_each_pod_has_a_load_balancer(stopped: bool) -> None:
    objects = render(SAMPLES["everything"] | {"stopped": stopped})
    for pod in ["firemq-0", "firemq-1", "firemq-2"]:
        service = find(objects, "Service", f"{pod}-external")
        assert service["spec"]["selector"]["statefulset.kubernetes.io/pod-name"] == pod
        assert list(service["metadata"]["annotations"].values()) == [f"{pod}.mq.example.com"]


def test_rules_are_the_sample_rules_for_one_job() -> None:
    [sample] = yaml.safe_load((REPO / "deploy/prometheus/alerts.yml").read_text())["groups"]
    [group] = find(render(SAMPLES["everything"], "mq"), "PrometheusRule")["spec"]["groups"]
    job = 'job="shop/mq-firemq"'
    for rule in group["rules"]:
        assert job in rule["expr"]
        for invalid in ("}{", "rabbitmq_cluster{", "_permanent_id{"):
            assert invalid not in rule["expr"]
        rule["expr"] = rule["expr"].replace(f"{{{job}}}", "").replace(f"{job}, ", "")
    assert group["rules"] == [r for r in sample["rules"] if r.get("alert") != "FireMQQueueGrows"]


@pytest.mark.parametrize("name", ["firemq", "cluster"])
def test_manifest_is_current(name: str) -> None:
    generated = subprocess.check_output([REPO / "deploy/kubernetes/generate.sh", name], text=True)
    assert generated == (REPO / f"deploy/kubernetes/{name}.yaml").read_text(), "run make manifests"


@pytest.mark.parametrize("name", ["firemq", "cluster"])
@pytest.mark.parametrize("commit", helm.RELEASES)
def test_manifest_keeps_immutable_fields(name: str, commit: str) -> None:
    fields = ["selector", "clusterIP", "serviceName", "podManagementPolicy", "volumeClaimTemplates"]
    for old in helm.released(name, commit):
        new = find(helm.plain(name), old["kind"], old["metadata"]["name"])
        for field in fields:  # some kinds, such as a ConfigMap, have no spec
            assert new.get("spec", {}).get(field) == old.get("spec", {}).get(field), field
