package shovel

import "slices"

// CertificateFile is a client certificate that a shovel reads each time it connects.
type CertificateFile struct{ VHost, Shovel, File string }

// CertificateFiles lists the client certificates of all shovels.
func (m *Manager) CertificateFiles() (files []CertificateFile) {
	for _, w := range m.current() {
		if w.config == nil { // its definition is invalid
			continue
		}
		for _, u := range slices.Concat(w.config.src.uris, w.config.dest.uris) {
			if u.parsed.Scheme == "amqps" && !u.Local && u.parsed.CertFile != "" {
				files = append(files, CertificateFile{w.VHost, w.Name, u.parsed.CertFile})
			}
		}
	}
	return files
}
