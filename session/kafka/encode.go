package kafka

import (
	"encoding/binary"
	"math"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"

	wire "github.com/firemq/firemq/internal/frames/kafka"
)

// maxString is the protocol's limit in bytes, also for the versions that could encode more.
const maxString = math.MaxInt16

// response is the part of kmsg.Response that is needed. Its other methods would link more code.
type response interface {
	SetVersion(int16)
	IsFlexible() bool
	AppendTo([]byte) []byte
}

// appendResponse appends the whole frame that answers a request.
func appendResponse(dst []byte, to *wire.Request, r response) []byte {
	start := len(dst)
	r.SetVersion(to.Version)
	dst = binary.BigEndian.AppendUint32(append(dst, 0, 0, 0, 0), uint32(to.CorrelationID))
	if r.IsFlexible() && kmsg.Key(to.Key) != kmsg.ApiVersions { // its header must suit every client
		dst = append(dst, 0) // no tagged fields
	}
	frame := r.AppendTo(dst)
	if frame == nil {
		// kmsg decodes longer strings than it encodes. A response can repeat such a string from its
		// request, or from the stored state of another client, which must not make it fail.
		truncateStrings(reflect.ValueOf(r).Elem())
		frame = r.AppendTo(dst)
	}
	binary.BigEndian.PutUint32(frame[start:], uint32(len(frame)-start-4))
	return frame
}

// truncateStrings cuts the strings in v to maxString. It replaces pointers and slices with copies,
// because a response shares them with the coordinator's state.
func truncateStrings(v reflect.Value) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(v.String()[:min(v.Len(), maxString)])
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Field(i); field.CanSet() {
				truncateStrings(field)
			}
		}
	case reflect.Pointer:
		if !v.IsNil() {
			copied := reflect.New(v.Type().Elem())
			copied.Elem().Set(v.Elem())
			truncateStrings(copied.Elem())
			v.Set(copied)
		}
	case reflect.Slice:
		if v.Len() > 0 && v.Type().Elem().Kind() != reflect.Uint8 {
			v.Set(reflect.AppendSlice(reflect.Zero(v.Type()), v))
			for i := range v.Len() {
				truncateStrings(v.Index(i))
			}
		}
	}
}
