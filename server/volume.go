package server

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// inContainer reports whether the root file system ends with this container. Podman and FireMQ's
// images set the variable "container". Docker's marker alone is not enough, because it is also in
// virtual machines that were made from an image.
func (from *Sources) inContainer() bool {
	if from.getenv("container") != "" || from.getenv("KUBERNETES_SERVICE_HOST") != "" {
		return true
	}
	_, err := os.Stat("/.dockerenv")
	return err == nil && mountOf(readMounts(), "/").fileSystem == "overlay"
}

// checkVolume warns if the data directory would not outlive the container.
func (s *Server) checkVolume(dir string) {
	if !s.opt.inContainer {
		return
	}
	path, err := filepath.Abs(dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	mounts := readMounts()
	if err != nil || mounts == "" {
		return
	}
	if storage := mountOf(mounts, path).temporaryStorage(); storage != "" {
		s.notPersistent = path + " is on " + storage
		s.log.Warn("data directory is not on a persistent volume, so a new container starts without its messages, queues and users; "+
			"mount a named or persistent volume there, or use --ephemeral", "directory", path, "storage", storage)
	}
}

// readMounts returns "" on a system without that file.
func readMounts() string {
	text, _ := os.ReadFile("/proc/self/mountinfo")
	return string(text)
}

// mount is a line of mountinfo; see proc_pid_mountinfo(5).
type mount struct {
	root       string // the directory of the file system that is mounted
	point      string
	fileSystem string
}

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// mountOf returns the mount that has an absolute path. In a chroot, the root may not be listed.
func mountOf(mounts, path string) mount {
	found := mount{point: "/"}
	for line := range strings.Lines(mounts) {
		fields := strings.Fields(line)
		separator := slices.Index(fields, "-")
		if separator < 5 || separator == len(fields)-1 {
			continue
		}
		point := mountEscapes.Replace(fields[4])
		if len(point) >= len(found.point) && strings.HasPrefix(path+"/", strings.TrimSuffix(point, "/")+"/") {
			found = mount{fields[3], point, fields[separator+1]}
		}
	}
	return found
}

func isMountPoint(path string) bool {
	return filepath.IsAbs(path) && mountOf(readMounts(), path).point == path
}

// anonymousVolume matches the random name that Docker, Podman and containerd give to the volume
// for an image's VOLUME instruction.
var anonymousVolume = regexp.MustCompile(`/volumes/[0-9a-f]{64}(/|$)`)

// temporaryStorage describes a mount that a new container would not get again, or returns "".
func (m mount) temporaryStorage() string {
	switch {
	case m.point == "/" || m.fileSystem == "overlay":
		return "the container's own file system"
	case m.fileSystem == "tmpfs" || m.fileSystem == "ramfs":
		return "a file system in memory"
	case strings.Contains(m.root, "/kubernetes.io~empty-dir/"):
		return "an emptyDir volume"
	case anonymousVolume.MatchString(m.root):
		return "an anonymous volume"
	}
	return ""
}
