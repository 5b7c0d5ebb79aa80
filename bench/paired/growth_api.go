//go:build linux

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

const pageSize = 100

// page is the response of a paginated list.
type page struct {
	Items []json.RawMessage
	Count int `json:"filtered_count"`
}

func (t *trial) api(method, path, body string) error {
	_, err := t.broker.call(t.ctx, t.broker.leader, method, path, body)
	return err
}

func (t *trial) permit(user, vhost string) error {
	return t.api(http.MethodPut, "/api/permissions/"+vhost+"/"+user, `{"configure": ".*", "write": ".*", "read": ".*"}`)
}

// page returns the first page of a list, whose path ends with "?" or "&".
func (t *trial) page(list string, size int) (p page, err error) {
	body, err := t.broker.get(t.ctx, t.broker.leader, fmt.Sprint(list, "page=1&page_size=", size))
	if err != nil {
		return p, err
	}
	return p, json.Unmarshal(body, &p)
}

// readPage reads a page of a list that has the trial's objects.
func (t *trial) readPage(list string) error {
	p, err := t.page(list, pageSize)
	if err != nil {
		return err
	}
	return errors.Join(expect("objects", p.Count, t.size), expect("items", len(p.Items), min(pageSize, t.size)))
}

// listed checks that the length of a list is this multiple of the trial's size.
func listed(list string, multiple int) step {
	return func(t *trial) error {
		p, err := t.page(list, 1)
		if err != nil {
			return err
		}
		return expect("length of "+list, p.Count, multiple*t.size)
	}
}

// series scrapes the broker, and returns the values of one metric.
func (t *trial) series(metric string) (values []int, err error) {
	body, err := t.broker.get(t.ctx, t.broker.leader, "/metrics")
	for line := range strings.Lines(string(body)) {
		if strings.HasPrefix(line, metric+" ") || strings.HasPrefix(line, metric+"{") {
			values = append(values, int(field(line[strings.LastIndexByte(line, ' '):], 0)))
		}
	}
	return values, err
}

// scrapeGauge checks that a gauge counts the trial's objects. It may also count those of the probe.
func (t *trial) scrapeGauge(metric string) error {
	values, err := t.series(metric)
	if err == nil && (len(values) != 1 || values[0] < t.size) {
		err = fmt.Errorf("%s: got %v, want at least %d", metric, values, t.size)
	}
	return err
}
