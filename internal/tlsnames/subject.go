// Package tlsnames spells certificate names and cipher suites as RabbitMQ and Kafka do.
package tlsnames

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
)

// attributeNames are the attribute types that RabbitMQ knows by name. It writes others as numbers.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L",
	"2.5.4.8": "ST", "2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME",
	"2.5.4.43": "INITIALS", "2.5.4.44": "GENERATIONQUALIFIER", "2.5.4.65": "PSEUDONYM",

	"0.9.2342.19200300.100.1.1":  "UID",
	"0.9.2342.19200300.100.1.25": "DC",
	"1.2.840.113549.1.9.1":       "EMAILADDRESS",
}

type attribute struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// attributeSET is a relative distinguished name. encoding/asn1 takes the suffix for the SET tag.
type attributeSET []attribute

// parseName returns nil for an invalid name.
func parseName(der []byte) (name []attributeSET) {
	_, err := asn1.Unmarshal(der, &name)
	if err != nil {
		return nil
	}
	return name
}

// DistinguishedName formats a certificate's RawSubject or RawIssuer.
func DistinguishedName(der []byte) string {
	return formatName(der, func(a attribute) string {
		oid := a.Type.String()
		return cmp.Or(attributeNames[oid], oid) + "=" + escape(a.text())
	})
}

func formatName(der []byte, format func(attribute) string) string {
	var parts []string
	for _, set := range slices.Backward(parseName(der)) {
		var pairs []string
		for _, a := range set {
			pairs = append(pairs, format(a))
		}
		parts = append(parts, strings.Join(pairs, "+"))
	}
	return strings.Join(parts, ",")
}

// CommonName joins all CN attributes of a certificate's subject with commas.
func CommonName(cert *x509.Certificate) string {
	var names []string
	for _, a := range slices.Concat(parseName(cert.RawSubject)...) {
		if attributeNames[a.Type.String()] == "CN" {
			names = append(names, a.text())
		}
	}
	return strings.Join(names, ",")
}

func (a attribute) text() string {
	text, ok := directoryString(a.Value)
	if ok {
		return text
	}
	name := attributeNames[a.Type.String()]
	if a.Value.Tag == asn1.TagIA5String && name != "" && name != "UID" {
		return string(a.Value.Bytes)
	}
	// RabbitMQ prints a value that Erlang has not decoded as an Erlang binary.
	var numbers []string
	for _, b := range a.Value.FullBytes {
		numbers = append(numbers, strconv.Itoa(int(b)))
	}
	return "<<" + strings.Join(numbers, ",") + ">>"
}

// directoryString converts X.520's DirectoryString to UTF-8.
func directoryString(v asn1.RawValue) (string, bool) {
	if v.Class != asn1.ClassUniversal {
		return "", false
	}
	var units []uint16
	switch v.Tag {
	case asn1.TagUTF8String, asn1.TagPrintableString:
		return string(v.Bytes), true
	case asn1.TagT61String: // read as Latin-1
		for _, b := range v.Bytes {
			units = append(units, uint16(b))
		}
	case asn1.TagBMPString:
		for i := 1; i < len(v.Bytes); i += 2 {
			units = append(units, uint16(v.Bytes[i-1])<<8|uint16(v.Bytes[i]))
		}
	default:
		return "", false
	}
	return string(utf16.Decode(units)), true
}

func escape(value string) string {
	var b strings.Builder
	for i, c := range []byte(value) {
		leading, trailing := i == 0 && (c == ' ' || c == '#'), i == len(value)-1 && c == ' '
		switch {
		case leading || trailing || strings.IndexByte(`"+,;<>\`, c) >= 0:
			b.Write([]byte{'\\', c})
		case c < ' ' || c >= '~':
			fmt.Fprintf(&b, `\%02X`, c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}

var subjectAltName = asn1.ObjectIdentifier{2, 5, 29, 17}

// OtherNames returns the subject alternative names of the type otherName, such as Active
// Directory's user principal name. A name that is not text is empty.
func OtherNames(cert *x509.Certificate) (names []string) {
	for _, extension := range cert.Extensions {
		if !extension.Id.Equal(subjectAltName) {
			continue
		}
		var all []asn1.RawValue
		_, err := asn1.Unmarshal(extension.Value, &all)
		if err != nil {
			return nil
		}
		for _, name := range all {
			if name.Class == asn1.ClassContextSpecific && name.Tag == 0 {
				names = append(names, otherName(name.FullBytes))
			}
		}
	}
	return names
}

func otherName(der []byte) string {
	var name attribute // the value is wrapped in an explicit tag
	var value asn1.RawValue
	_, err := asn1.UnmarshalWithParams(der, &name, "tag:0")
	if err == nil {
		_, err = asn1.Unmarshal(name.Value.Bytes, &value)
	}
	if err != nil {
		return ""
	}
	text, _ := directoryString(value)
	return text
}
