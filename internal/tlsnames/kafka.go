package tlsnames

import (
	"cmp"
	"encoding/asn1"
	"encoding/hex"
	"strings"
)

// javaNames are the attribute types of RFC 2253. Java writes others as numbers, with DER values.
var javaNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
	"2.5.4.10": "O", "2.5.4.11": "OU",

	"0.9.2342.19200300.100.1.1":  "UID",
	"0.9.2342.19200300.100.1.25": "DC",
}

// KafkaName formats a certificate's RawSubject like Java's X500Principal.getName.
func KafkaName(der []byte) string { return javaName(der, anyString) }

// OldKafkaName is KafkaName for Java 17, which reads T61String and BMPString as UTF-8. Different
// subjects can thus have the same name.
func OldKafkaName(der []byte) string {
	return javaName(der, func(v asn1.RawValue) (string, bool) {
		_, ok := anyString(v)
		return string(v.Bytes), ok
	})
}

func javaName(der []byte, decode func(asn1.RawValue) (string, bool)) string {
	return formatName(der, func(a attribute) string {
		name := javaNames[a.Type.String()]
		text, ok := decode(a.Value)
		if !ok || name == "" {
			return cmp.Or(name, a.Type.String()) + "=#" + hex.EncodeToString(a.Value.FullBytes)
		}
		return name + "=" + escapeAsJava(text)
	})
}

func anyString(v asn1.RawValue) (string, bool) {
	if v.Tag == asn1.TagIA5String {
		return string(v.Bytes), true
	}
	return directoryString(v)
}

func escapeAsJava(value string) string {
	const blanks = " \r"
	start := len(value) - len(strings.TrimLeft(value, blanks))
	end := len(strings.TrimRight(value, blanks))
	var b strings.Builder
	for i, c := range value {
		switch {
		case c == 0:
			b.WriteString(`\00`)
		case i < start || i >= end || strings.ContainsRune(`"#+,;<=>\`, c):
			b.WriteString(`\` + string(c))
		default:
			b.WriteRune(c)
		}
	}
	return b.String()
}
