"""The applied objects, and the files and variables that pods get from them."""

import base64
import os
import re
from pathlib import Path

from .helm import NAMESPACE, Object


def secret(name: str, data: dict[str, str]) -> Object:
    return {"kind": "Secret", "metadata": {"name": name}, "stringData": data}


def config_map(name: str, data: dict[str, str]) -> Object:
    return {"kind": "ConfigMap", "metadata": {"name": name}, "data": data}


def expand(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda match: variables.get(match[1], match[0]), text)


def field(metadata: Object, reference: Object) -> str:
    path = reference["fieldPath"]
    if entry := re.fullmatch(r"metadata\.(labels|annotations)\['(.+)'\]", path):
        return metadata[entry[1]].get(entry[2], "")
    return {"metadata.name": metadata["name"], "metadata.namespace": NAMESPACE}[path]


class Store:
    def __init__(self, claims: Path) -> None:
        self.claims = claims
        self.objects: dict[tuple[str, str], Object] = {}

    def apply(self, objects: list[Object]) -> None:
        for item in objects:
            name = item["metadata"]["name"]
            self.objects[item["kind"], name] = item
            if item["kind"] == "PersistentVolumeClaim":
                self.create_claim(name)

    def create_claim(self, name: str) -> None:
        # The root of a new ext4 volume belongs to root and is not empty.
        (self.claims / name / "lost+found").mkdir(parents=True, exist_ok=True)

    def all(self, kind: str) -> list[Object]:
        return [item for item in self.objects.values() if item["kind"] == kind]

    def data(self, kind: str, name: str) -> dict[str, str]:
        item = self.objects[kind, name]
        if kind == "Secret" and "data" in item:
            return {key: base64.b64decode(value).decode() for key, value in item["data"].items()}
        return item.get("stringData" if kind == "Secret" else "data", {})

    def environment(self, container: Object, metadata: Object) -> dict[str, str]:
        variables: dict[str, str] = {}
        for variable in container.get("env", []):
            match variable:
                case {"value": text}:
                    value = expand(text, variables)
                case {"valueFrom": {"fieldRef": reference}}:
                    value = field(metadata, reference)
                case {"valueFrom": {"secretKeyRef": {"name": name, "key": key}}}:
                    value = self.data("Secret", name)[key]
                case {"valueFrom": {"configMapKeyRef": {"name": name, "key": key}}}:
                    value = self.data("ConfigMap", name)[key]
                case _:
                    raise NotImplementedError(variable)
            variables[variable["name"]] = value
        return variables

    def files(self, source: Object, metadata: Object) -> dict[str, str]:
        match source:
            case {"projected": {"sources": sources}}:
                return {k: v for part in sources for k, v in self.files(part, metadata).items()}
            case {"downwardAPI": {"items": items}}:
                return {item["path"]: field(metadata, item["fieldRef"]) for item in items}
            case {"configMap": selection}:
                data = self.data("ConfigMap", selection["name"])
            case {"secret": selection}:
                data = self.data("Secret", selection.get("secretName") or selection["name"])
            case _:
                raise NotImplementedError(source)
        if "items" not in selection:
            return data
        return {item["path"]: data[item["key"]] for item in selection["items"]}

    def volume(
        self, source: Object, metadata: Object, directory: Path, group: int | None
    ) -> tuple[Path, bool]:
        """Prepares a volume. Returns its directory, and whether it is writable."""
        writable = True
        if "persistentVolumeClaim" in source:
            directory = self.claims / source["persistentVolumeClaim"]["claimName"]
            assert directory.is_dir(), f"there is no claim {directory.name}"
        elif "emptyDir" in source:
            directory.mkdir(parents=True)
            directory.chmod(0o777)
        else:
            writable = False
            # As the kubelet does, publish each file through a link.
            (directory / "..data").mkdir(parents=True)
            for name, text in self.files(source, metadata).items():
                (directory / "..data" / name).write_text(text)
                (directory / name).symlink_to(f"..data/{name}")
        if group is not None:
            apply_group(directory, group, writable)
        return directory, writable


def apply_group(directory: Path, group: int, writable: bool) -> None:
    """Applies fsGroup with the policy Always, which changes more files than OnRootMismatch."""
    access = 0o660 if writable else 0o440
    for path in [directory, *directory.rglob("*")]:
        if not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | access | (0o2110 if path.is_dir() else 0))
