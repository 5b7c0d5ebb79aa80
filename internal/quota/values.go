package quota

import (
	"errors"
	"maps"
	"strconv"

	"github.com/firemq/firemq/internal/bytesize"
)

// ParseValue reads a limit's value from a command or a setting. It is never negative.
func ParseValue(name, text string) (int, error) {
	if CountsBytes(name) {
		n, err := bytesize.Parse(text)
		if err != nil {
			return 0, errors.New("use a size without a fraction, such as 1500MB or 10GiB")
		}
		return int(n), nil
	}
	n, err := strconv.ParseUint(text, 10, 31)
	if err != nil {
		return 0, errors.New("use a whole number")
	}
	return int(n), nil
}

// Replace returns the limits that result when next replaces old. The extensions that next omits
// remain, because tools and files that were written for RabbitMQ would remove them unnoticed.
func (k Kind) Replace(old, next map[string]int) map[string]int {
	if !HasExtensions(old) {
		return next
	}
	limits := maps.Clone(old)
	maps.DeleteFunc(limits, func(name string, _ int) bool { return !IsExtension(name) || !k.Has(name) })
	maps.Copy(limits, next)
	return limits
}
