package transport

import (
	"errors"
	"strings"
)

// SplitHosts turns a URL with a comma-separated list of hosts into one URL per host. It does not
// validate the other parts.
func SplitHosts(url string) ([]string, error) {
	scheme, rest, _ := strings.Cut(url, "://")
	end := strings.IndexAny(rest+"/", "/?#")
	start := strings.LastIndexByte(rest[:end], '@') + 1
	urls := strings.Split(rest[start:end], ",")
	if len(urls) == 1 {
		return []string{url}, nil
	}
	for i, host := range urls {
		if host == "" || strings.HasSuffix(host, ":") { // the latter is a second URL's scheme
			return nil, errors.New("invalid host list: use one URL with HOST:PORT,HOST:PORT")
		}
		urls[i] = scheme + "://" + rest[:start] + host + rest[end:]
	}
	return urls, nil
}
