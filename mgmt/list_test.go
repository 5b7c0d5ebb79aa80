package mgmt

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

type listedRow struct {
	ID   int    `json:"id"`
	Name string `json:"name"`
	Size int    `json:"size"`
}

// rowListing returns rows in the order of their names, and counts the views that it builds.
func rowListing(n int, views *int) ([]listedRow, *listing[listedRow, listedRow]) {
	rows := make([]listedRow, n)
	for i := range rows {
		rows[i] = listedRow{ID: i, Name: fmt.Sprintf("row%04d", i), Size: i * 7 % 13}
	}
	view := func(row *listedRow, _ jsonview.Parts) listedRow {
		*views++
		return *row
	}
	return rows, listingOf(rows, func(row *listedRow) string { return row.Name }, view).named("name", true)
}

func requestPage(l *listing[listedRow, listedRow], query string) (p api.Page[listedRow], err error) {
	r := &request{RequestCtx: new(fasthttp.RequestCtx)}
	r.Request.SetRequestURI("/?" + query)
	if err := r.decodeCommon(); err != nil {
		return p, err
	}
	p.Items, err = l.pick(r, &p)
	return p, err
}

func TestPickingAPageBuildsNoViews(t *testing.T) {
	for _, query := range []string{"", "sort_reverse=true", "sort=name", "sort=name&sort_reverse=true", "sort=name&search=1"} {
		views := 0
		_, l := rowListing(5000, &views)
		_, err := requestPage(l, "page=2&page_size=100&"+query)
		if err != nil || views != 0 {
			t.Errorf("%q built %d views: %v", query, views, err)
		}
	}
}

func TestPagesArePartsOfTheSortedList(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	keys := map[string]func(a, b listedRow) int{
		"name": func(a, b listedRow) int { return strings.Compare(a.Name, b.Name) },
		"size": func(a, b listedRow) int { return cmp.Compare(a.Size, b.Size) },
	}
	for range 500 {
		rows, l := rowListing(r.IntN(400), new(int))
		if r.IntN(2) == 0 { // as for bindings, which come in no order
			shuffled := slices.Clone(rows)
			r.Shuffle(len(rows), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
			l = &listing[listedRow, listedRow]{all: slices.Values(shuffled), name: l.name, view: l.view, nameField: "name"}
			l.order = func(a, b *listedRow) int { return cmp.Compare(a.ID, b.ID) }
		}
		field, search := []string{"", "name", "size"}[r.IntN(3)], []string{"", "1"}[r.IntN(2)]
		page, size, reverse := 1+r.IntN(4), 1+r.IntN(50), r.IntN(2) == 0
		want := slices.DeleteFunc(slices.Clone(rows), func(row listedRow) bool { return !strings.Contains(row.Name, search) })
		switch {
		case field == "" && reverse:
			slices.Reverse(want)
		case reverse:
			slices.SortStableFunc(want, func(a, b listedRow) int { return keys[field](b, a) })
		case field != "":
			slices.SortStableFunc(want, keys[field])
		}
		query := fmt.Sprintf("page=%d&page_size=%d&sort=%s&sort_reverse=%t&search=%s", page, size, field, reverse, search)
		got, err := requestPage(l, query)
		from := (page - 1) * size
		if (err != nil) != (from > len(want)) {
			t.Fatalf("%s of %d rows: %v", query, len(want), err)
		}
		if err == nil && (got.TotalCount != len(rows) || got.FilteredCount != len(want) || !slices.Equal(got.Items, want[from:min(from+size, len(want))])) {
			t.Fatalf("%s: got %+v of %v", query, got, want)
		}
	}
}
