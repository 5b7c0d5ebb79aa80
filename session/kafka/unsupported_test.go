package kafka

import (
	"encoding/binary"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestLogNamesEachUnsupportedAPI(t *testing.T) {
	play(t, func(s *scene) {
		logged := func(size uint32, key kmsg.Key) string {
			s.log.Reset()
			c := s.dial()
			c.write(binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32(nil, size), uint16(key)))
			s.equal("closed", c.Closed, true)
			return s.log.String()
		}
		for key := range kmsg.Key(kmsg.MaxKey + 1) {
			if apis[key] != nil || key.Request() == nil {
				continue
			}
			if line := logged(20, key); !strings.Contains(line, "FireMQ does not support "+key.Name()) || strings.Contains(line, "TLS") {
				t.Errorf("API key %d: %s", key, line)
			}
		}
		const tlsRecordHeader = 0x16030100
		s.equal("hint for an undefined key", strings.Contains(logged(20, 1000), "TLS"), true)
		s.equal("hint for a TLS handshake", strings.Contains(logged(tlsRecordHeader, kmsg.AlterReplicaLogDirs), "TLS"), true)
	})
}
