package tlsnames

import (
	"cmp"
	"encoding/asn1"
	"encoding/hex"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var (
	// nextAttribute captures a type, a value without surrounding spaces, and the separator.
	nextAttribute = regexp.MustCompile(`(?s)^ *([\w.]+) *= *((?:\\.|[^\\,+])*?) *([,+]|$)`)
	escaped       = regexp.MustCompile(`(?s)\\(?:[[:xdigit:]]{2}|.)`)
	erlangBinary  = regexp.MustCompile(`^<<\d+(?:,\d+)*>>$`)
)

// Canonical returns the same text for RabbitMQ's, Kafka's and Go's spelling of a distinguished
// name. It returns "" for other names.
func Canonical(name string) string {
	if !strings.Contains(name, "=") {
		return ""
	}
	var parts, pairs []string
	for {
		m := nextAttribute.FindStringSubmatch(name)
		if m == nil {
			return ""
		}
		name = name[len(m[0]):]
		pairs = append(pairs, canonicalType(m[1])+"="+escape(parseValue(m[2])))
		if m[3] != "+" {
			slices.Sort(pairs)
			parts = append(parts, strings.Join(pairs, "+"))
			pairs = nil
		}
		if m[3] == "" {
			return strings.Join(parts, ",")
		}
	}
}

func canonicalType(name string) string {
	if name == "2.5.4.17" {
		return "POSTALCODE" // only Go has a name for it
	}
	return cmp.Or(attributeNames[name], javaNames[name], strings.ToUpper(name))
}

func parseValue(value string) string {
	text := escaped.ReplaceAllStringFunc(value, func(sequence string) string {
		b, err := hex.DecodeString(sequence[1:])
		if err != nil {
			return sequence[1:]
		}
		return string(b)
	})
	var der []byte
	if strings.HasPrefix(value, "#") {
		der, _ = hex.DecodeString(value[1:]) // Unmarshal refuses an incomplete value
	} else if erlangBinary.MatchString(text) {
		for number := range strings.SplitSeq(strings.Trim(text, "<>"), ",") {
			n, _ := strconv.Atoi(number)
			der = append(der, byte(n))
		}
	}
	var v asn1.RawValue
	_, err := asn1.Unmarshal(der, &v)
	if err != nil {
		return text
	}
	decoded, _ := directoryString(v)
	return cmp.Or(decoded, string(v.Bytes))
}
