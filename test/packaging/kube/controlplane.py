"""etcd, the API server and the controller manager, on the loopback address of a private network."""

import http.client
import json
import secrets
import ssl
import subprocess
from contextlib import closing
from pathlib import Path

from .cluster import until
from .helm import NAMESPACE, Object
from .network import SUBNET
from .pod import TIMEOUT

PORT = 6443
# The others need nodes or real volumes.
CONTROLLERS = "statefulset,job,cronjob,disruption,garbagecollector,serviceaccount,pvc-protection"
STORAGE_CLASS = {
    "metadata": {
        "name": "local",
        "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
    },
    "provisioner": "example.com/local",
    "allowVolumeExpansion": True,
}


class ControlPlane:
    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self.directory = directory
        self.kubeconfig = directory / "kubeconfig"
        self.token = secrets.token_hex()
        self.processes: list[subprocess.Popen[bytes]] = []
        command = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api"
        command += " -addext subjectAltName=IP:127.0.0.1 -keyout tls.key -out tls.crt"
        subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
        self.tls = ssl.create_default_context(cafile=directory / "tls.crt")
        (directory / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        server = {"server": f"https://127.0.0.1:{PORT}", "certificate-authority": "tls.crt"}
        context = {"cluster": "test", "user": "test", "namespace": NAMESPACE}
        config = {
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": context}],
            "current-context": "test",
        }
        self.kubeconfig.write_text(json.dumps(config))

    def start(self) -> None:
        self.spawn("etcd")
        self.spawn(f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379
            --bind-address=127.0.0.1 --secure-port={PORT} --advertise-address={SUBNET}.1
            --tls-cert-file=tls.crt --tls-private-key-file=tls.key --token-auth-file=tokens
            --service-account-issuer=https://kubernetes.invalid --service-account-key-file=tls.crt
            --service-account-signing-key-file=tls.key --service-cluster-ip-range=10.96.0.0/24""")
        until(lambda: self.exists("/readyz"), "the API server is ready")
        self.spawn(f"""kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false
            --secure-port=0 --controllers={CONTROLLERS}""")
        self.request("POST", "/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        self.request("POST", "/apis/storage.k8s.io/v1/storageclasses", STORAGE_CLASS)
        until(lambda: self.exists("serviceaccounts/default"), "the controllers run")

    def spawn(self, command: str) -> None:
        words = command.split()
        with (self.directory / f"{words[0]}.log").open("w") as log:
            words = ["setpriv", "--pdeathsig=KILL", *words]
            process = subprocess.Popen(words, cwd=self.directory, stdout=log, stderr=log)
        self.processes.append(process)

    def request(self, method: str, path: str, body: Object | None = None) -> tuple[int, bytes]:
        """A relative path names a resource of the core API in the namespace."""
        if not path.startswith("/"):
            path = f"/api/v1/namespaces/{NAMESPACE}/{path}"
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": f"application/{kind}"}
        server = http.client.HTTPSConnection("127.0.0.1", PORT, timeout=TIMEOUT, context=self.tls)
        with closing(server):
            server.request(method, path, body and json.dumps(body), headers)
            response = server.getresponse()
            return response.status, response.read()

    def exists(self, path: str) -> bool:
        try:
            return self.request("GET", path)[0] == http.HTTPStatus.OK
        except OSError:
            return False

    def get(self, path: str) -> Object:
        status, text = self.request("GET", path)
        assert status == http.HTTPStatus.OK, text
        return json.loads(text)

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
