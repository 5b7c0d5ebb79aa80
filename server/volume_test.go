package server

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestTemporaryStorage(t *testing.T) {
	mounts := strings.ReplaceAll(`1 0 0:1 / / rw - overlay overlay rw
2 1 8:1 /var/lib/docker/volumes/ID/_data /anonymous rw master:1 - ext4 /dev/sda1 rw
3 2 8:1 /var/lib/docker/volumes/mq/_data /anonymous/named rw - ext4 /dev/sda1 rw
4 1 8:1 /var/lib/kubelet/pods/1/volumes/kubernetes.io~empty-dir/home /home rw - xfs /dev/sda1 rw
5 4 8:16 / /home/mnesia rw - ext4 /dev/sdb rw
6 1 8:1 /srv/mq /with\040space rw - ext4 /dev/sda1 rw
7 1 8:1 /srv/mq /covered rw - ext4 /dev/sda1 rw
8 7 0:2 / /covered rw - tmpfs none rw
9 1 8:1 /var/lib/containerd/io.containerd.grpc.v1.cri/containers/ID/volumes/ID /cri rw - ext4 /dev/sda1 rw
`, "ID", strings.Repeat("0f", 32))
	for path, want := range map[string]string{
		"/data":                   "the container's own file system",
		"/anonymous":              "an anonymous volume",
		"/anonymous/named/firemq": "",
		"/anonymous/named-not":    "an anonymous volume",
		"/cri/firemq":             "an anonymous volume",
		"/home/firemq":            "an emptyDir volume",
		"/home/mnesia/firemq":     "",
		"/with space/firemq":      "",
		"/covered":                "a file system in memory",
	} {
		if got := mountOf(mounts, path).temporaryStorage(); got != want {
			t.Errorf("%s is on %q, want %q", path, got, want)
		}
	}
}

func TestRecognizesRabbitMQData(t *testing.T) {
	dir := etc(t, "shop@host/msg_stores/vhosts", "", "user@host/file", "")
	for name, want := range map[string]bool{
		"mnesia": true, "rabbit@host": true, "shop@host": true, "shop@host/msg_stores": true, "user@host": false, "firemq": false,
	} {
		if got := isRabbitMQData(filepath.Join(dir, name)); got != want {
			t.Errorf("%s: %v, want %v", name, got, want)
		}
	}
}
