"""Runs the pods of an API server as processes, where no container runtime can.

A pod gets its arguments, environment, user, secrets, volume claims and readiness probe, a new
address in a network of its own, and a root directory with nothing but the binary and its libraries.
The pod of a job runs until it succeeds.
One hosts file stands for the DNS of headless services. The caller is root, in its own namespaces.
"""

import base64
import json
import os
import re
import shlex
import shutil
import ssl
import subprocess
import time
import urllib.request
from pathlib import Path

NETWORK = "10.9.0"
# As a kubelet's probes.
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE
OPENER = urllib.request.build_opener(
    urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=UNVERIFIED)
)


def run(line):
    subprocess.run(line.split(), check=True)


def answers(url):
    try:
        return OPENER.open(url, timeout=2).status == 200
    except OSError:
        return False


class Pod:
    def __init__(self, kubelet, pod, number):
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        (self.container,) = self.spec["containers"]
        self.name, self.address = self.metadata["name"], f"{NETWORK}.{number}"
        self.log, self.is_ready, self.process = kubelet.folder / f"pod-{self.name}.log", None, None
        root, user = kubelet.folder / self.metadata["uid"], self.spec["securityContext"]
        shutil.copytree(kubelet.image, root, copy_function=os.link)
        run(f"mount -t proc proc {root}/proc")
        for mount in self.container["volumeMounts"]:
            os.makedirs(f"{root}{mount['mountPath']}")
            run(f"mount --bind {self.volume(kubelet, mount['name'])} {root}{mount['mountPath']}")
        run(f"ip netns add pod{number}")
        run(f"ip link add pod{number} master pods up type veth peer name eth0 netns pod{number}")
        for line in (f"addr add {self.address}/24 dev eth0", "link set eth0 up", "link set lo up"):
            run(f"ip -n pod{number} {line}")
        self.variables = {"PATH": "/usr/bin"}
        for one in self.container["env"]:
            self.variables[one["name"]] = self.value(one)
        self.enter = ["env", "-i", *(f"{name}={value}" for name, value in self.variables.items())]
        self.enter += [shutil.which("nsenter"), f"--net=/run/netns/pod{number}", f"--root={root}"]
        self.enter += [f"--wd={root}", f"-S{user['runAsUser']}", f"-G{user['runAsGroup']}"]
        script = kubelet.folder / f"exec-{self.name}"
        script.write_text(f'exec {shlex.join(self.enter)} "$@"\n')

    def volume(self, kubelet, name):
        (volume,) = (one for one in self.spec["volumes"] if one["name"] == name)
        group = self.spec["securityContext"]["fsGroup"]
        if claim := volume.get("persistentVolumeClaim"):
            uid = kubelet.api(f"persistentvolumeclaims/{claim['claimName']}")["metadata"]["uid"]
            path = kubelet.folder / uid
            (path / "lost+found").mkdir(parents=True, exist_ok=True)
            os.chown(path, 0, group)
            path.chmod(0o2775)
            return path
        path = kubelet.folder / f"{self.metadata['uid']}-{name}"
        path.mkdir()
        data = kubelet.api(f"secrets/{volume['secret']['secretName']}")["data"]
        if items := volume["secret"].get("items"):
            data = {item["path"]: data[item["key"]] for item in items}
        for key, value in data.items():
            (path / key).write_bytes(base64.b64decode(value))
            os.chown(path / key, 0, group)
            (path / key).chmod(volume["secret"]["defaultMode"])
        return path

    def value(self, variable):
        if "value" in variable:
            return self.expand(variable["value"])
        field = variable["valueFrom"]["fieldRef"]["fieldPath"]
        label = re.fullmatch(r"metadata\.labels\['(.*)'\]", field)
        return self.metadata["labels"][label[1]] if label else {"metadata.name": self.name}[field]

    def expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda name: self.variables[name[1]], text)

    def keep_running(self):
        if self.process is None or self.process.poll() is not None and not self.has_succeeded():
            command = [*self.enter, "starling", *map(self.expand, self.container["args"])]
            with self.log.open("ab") as log:
                self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def stop(self):
        if self.process:
            self.process.terminate()
            self.process.wait(self.spec["terminationGracePeriodSeconds"])

    def has_succeeded(self):
        return self.spec["restartPolicy"] != "Always" and self.process and self.process.poll() == 0

    def probe(self, kind):
        if kind not in self.container:
            return True
        get = self.container[kind]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        return answers(f"{get['scheme']}://{self.address}:{ports[get['port']]}{get['path']}")


class Kubelet:
    """Follows one namespace whenever `step` is called. Pods named in `held` do not run."""

    def __init__(self, folder, binary, server, token, namespace):
        self.folder, self.namespace, self.server, self.token = folder, namespace, server, token
        self.pods, self.held, self.made_count = {}, set(), 0
        self.image = folder / "image"
        libraries = subprocess.run(["ldd", binary], capture_output=True, text=True).stdout
        files = {one: one for one in re.findall(r"/\S+", libraries)} | {"/usr/bin/starling": binary}
        for inside, outside in files.items():
            os.makedirs(f"{self.image}{Path(inside).parent}", exist_ok=True)
            shutil.copy(outside, f"{self.image}{inside}")
        for name in ("etc", "proc"):
            (self.image / name).mkdir()
        (self.image / "etc/host.conf").write_text("multi on\n")
        (self.image / "etc/hosts").touch()
        for line in ("link set lo up", "link add pods up type bridge"):
            run(f"ip {line}")
        run(f"ip addr add {NETWORK}.1/24 dev pods")

    def api(self, path, patch=None):
        headers = {"Authorization": f"Bearer {self.token}"}
        headers["Content-Type"] = "application/merge-patch+json"
        url = f"{self.server}/api/v1/namespaces/{self.namespace}/{path}"
        body, method = (json.dumps(patch).encode(), "PATCH") if patch else (None, "GET")
        return json.load(OPENER.open(urllib.request.Request(url, body, headers, method=method)))

    def pod(self, name):
        return next((pod for pod in self.pods.values() if pod.name == name), None)

    def step(self):
        unfinished = self.api("pods?fieldSelector=status.phase!=Succeeded")["items"]
        wanted = {pod["metadata"]["uid"]: pod for pod in unfinished}
        for uid in self.pods.keys() - wanted.keys():
            self.pods.pop(uid).stop()
        for uid in wanted.keys() - self.pods.keys():
            self.made_count += 1
            self.pods[uid] = Pod(self, wanted[uid], self.made_count + 1)
            self.publish_names()
        for pod in self.pods.values():
            pod.stop() if pod.name in self.held else pod.keep_running()
            is_ready = all(map(pod.probe, ("startupProbe", "livenessProbe", "readinessProbe")))
            if pod.has_succeeded():
                self.report(pod, "Succeeded", False)
            elif is_ready != pod.is_ready:
                self.report(pod, "Running", is_ready)

    def publish_names(self):
        lines = []
        for pod in (pod for pod in self.pods.values() if "subdomain" in pod.spec):
            domain = f"{pod.spec['subdomain']}.{self.namespace}.svc.cluster.local"
            lines.append(f"{pod.address} {pod.spec['hostname']}.{domain} {domain}\n")
        # In place: every pod has a hard link to it.
        (self.image / "etc/hosts").write_text("".join(lines))

    def report(self, pod, phase, is_ready):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        ready = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
        patch = {"metadata": {"uid": pod.metadata["uid"]}}
        patch["status"] = {"phase": phase, "conditions": [ready]}
        try:
            self.api(f"pods/{pod.name}/status", patch)
            pod.is_ready = is_ready
        except urllib.error.HTTPError as error:
            # The pod has been deleted or replaced meanwhile.
            assert error.code in (404, 409, 422), error
