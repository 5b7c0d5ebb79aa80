package mgmt

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// Bounds of a page.
const (
	pageSizeDefault = 100
	pageSizeMax     = 500
	maxPattern      = 1 << 10 // bytes of ?name=
)

// list answers with the items that the query asks for, of T made by view from an S with the parts that are needed. name
// gives what ?name= filters by; nil for lists that have no such filter. all is the list's own, to be sorted in place.
// ?search= matches the name or any of the searchable fields.
func list[S, T any](r *request, all []S, name func(*S) string, view func(*S, jsonview.Parts) T, searchable ...func(*S) string) error {
	total := len(all)
	if name != nil {
		var err error
		if all, err = matching(r, "name", all, name); err != nil {
			return err
		}
		if all, err = matching(r, "search", all, append(searchable, name)...); err != nil {
			return err
		}
	}
	reverse := false
	switch r.query("sort_reverse") {
	case "", "false":
	case "true":
		reverse = true
	default:
		return badRequest("sort_reverse must be true or false")
	}
	n := len(all)
	page, size, from, to := 1, n, 0, n
	if r.has("page") {
		var err error
		if page, size, err = r.pageOf(); err != nil {
			return err
		}
		if from = min((page-1)*size, n+1); from > n { // the page behind a full last one is empty
			return failed(400, "page_out_of_range", fmt.Sprintf("Page out of range, page: %d page size: %d, len: %d", page, size, n))
		}
		to = min(from+size, n)
	}
	if field := r.query("sort"); field != "" {
		all = jsonview.SortBy(all, field, reverse, to, view)
	} else if reverse {
		slices.Reverse(all)
	}
	columns := jsonview.ParseColumns(r.query("columns"))
	need := jsonview.PartsOf[T](columns)
	whole := func(item *S) T { return view(item, need) }
	if !r.has("page") {
		return r.items(jsonview.EncodeList(nil, all, whole, columns))
	}
	p := api.Page[T]{
		TotalCount: total, FilteredCount: n, ItemCount: to - from, Page: page, PageSize: size,
		PageCount: (n + size - 1) / size, Items: make([]T, to-from),
	}
	for i := range p.Items {
		p.Items[i] = whole(&all[from+i])
	}
	return r.page(p)
}

// matching returns the items with a field that matches the query parameter, or all if it is empty.
func matching[S any](r *request, parameter string, all []S, fields ...func(*S) string) ([]S, error) {
	filter := r.query(parameter)
	if filter == "" {
		return all, nil
	}
	keep, err := nameFilter(r, filter)
	if err != nil {
		return nil, err
	}
	kept := make([]S, 0, len(all))
	for i := range all {
		for _, field := range fields {
			if found, err := keep(field(&all[i])); err != nil {
				return nil, badRequestf("%s filter: %v; use a simpler expression", parameter, err)
			} else if found {
				kept = append(kept, all[i])
				break
			}
		}
	}
	return kept, nil
}

// plain answers with a list that has no pages and no filter.
func plain[T any](r *request, items []T) error {
	if field := r.query("sort"); field != "" {
		items = jsonview.SortBy(items, field, r.query("sort_reverse") == "true", len(items), func(item *T, _ jsonview.Parts) T { return *item })
	}
	return r.items(jsonview.EncodeList(nil, items, itself, jsonview.ParseColumns(r.query("columns"))))
}

// pagedOnRequest is list with ?paginate=true, and otherwise plain. Existing clients of these
// endpoints expect an array even if they send ?page=.
func pagedOnRequest[T any](r *request, all []T, name func(*T) string, searchable ...func(*T) string) error {
	if r.query("paginate") != "true" {
		return plain(r, all)
	}
	return list(r, all, name, func(item *T, _ jsonview.Parts) T { return *item }, searchable...)
}

// itself is the view of what is shown as it is.
func itself[T any](item *T) T { return *item }

// items answers with a list.
func (r *request) items(list []byte) error { return r.send(fasthttp.StatusOK, list) }

// page answers with a page: the columns are those of its items.
func (r *request) page(p any) error {
	var c jsonview.Columns
	if items := jsonview.ParseColumns(r.query("columns")); items != nil {
		c = jsonview.Columns{"items": items}
		for _, k := range [...]string{"total_count", "item_count", "filtered_count", "page", "page_size", "page_count"} {
			c[k] = nil
		}
	}
	return r.send(fasthttp.StatusOK, jsonview.Encode(nil, p, c))
}

func (r *request) pageOf() (page, size int, err error) {
	invalid := failed(400, "bad_request", "Pagination parameters are invalid")
	page, e := strconv.Atoi(r.query("page"))
	if e != nil {
		return 0, 0, invalid
	}
	size, shown := pageSizeDefault, "undefined"
	if r.has("page_size") {
		shown = r.query("page_size")
		if size, e = strconv.Atoi(shown); e != nil {
			return 0, 0, invalid
		}
	}
	if page < 1 || page > 1<<30 || size < 1 || size > pageSizeMax {
		return 0, 0, failed(400, "invalid_pagination_parameters",
			fmt.Sprintf("Invalid pagination parameters: page number %d, page size %s", page, shown))
	}
	return page, size, nil
}

// nameFilter is ?name= as a substring, or with use_regex=true as a regular expression.
func nameFilter(r *request, filter string) (func(string) (bool, error), error) {
	if len(filter) > maxPattern {
		return nil, badRequestf("name filter is longer than %d bytes", maxPattern)
	}
	if r.query("use_regex") == "true" {
		re, err := pattern.Compile("(?i)" + filter)
		if err != nil {
			return nil, badRequest("Pagination parameters are invalid")
		}
		return re.Match, nil
	}
	filter = strings.ToLower(filter)
	return func(s string) (bool, error) { return strings.Contains(strings.ToLower(s), filter), nil }, nil
}
