package linkdef

import (
	"errors"

	"github.com/firemq/firemq/frames/table"
)

// IsComponent reports whether the runtime parameters of a component define links.
func IsComponent(component string) bool {
	return component == ComponentShovel || component == ComponentUpstream || component == ComponentUpstreamSet
}

// Summary is what callers need of a valid parameter of any link component.
type Summary struct {
	URIs    []*URI
	Ignored []string // "key (reason)" for each key without effect
	// WaitsForRoute is true for a shovel that blocks at a message which its exchange cannot route.
	WaitsForRoute bool
}

// Check validates a runtime parameter of a link component.
func Check(component, vhost, name string, value []byte) (Summary, error) {
	if name == "" || len(name) > table.MaxName {
		return Summary{}, errors.New("the name must have 1 to 255 bytes")
	}
	switch component {
	case ComponentShovel:
		c, err := ParseShovel(value)
		if err != nil {
			return Summary{}, err
		}
		return Summary{c.URIs(), c.Ignored, c.checksRouting() && !c.DiscardUnroutable}, nil
	case ComponentUpstream:
		u, err := ParseUpstream(value, vhost)
		if err != nil {
			return Summary{}, err
		}
		return Summary{URIs: u.URIs, Ignored: u.Ignored}, nil
	}
	if name == AllUpstreams {
		return Summary{}, errors.New("the upstream set 'all' is built in and has every upstream; choose another name")
	}
	_, err := ParseUpstreamSet(value)
	return Summary{}, err
}
