package mgmt

import (
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/valyala/fasthttp"

	"github.com/firemq/firemq/broker/pattern"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
)

// Bounds of a page.
const (
	pageSizeDefault = 100
	pageSizeMax     = 500
	maxPattern      = 1 << 10 // bytes of ?name=
)

// listing is a list of items S, of which only the requested ones become views T.
type listing[S, T any] struct {
	all   iter.Seq[S]
	order func(a, b *S) int // the default order; nil if all has it

	// These let a page in the default order skip all other items. at may be nil.
	count int
	at    func(int) S

	name       func(*S) string   // what ?name= matches; nil for a list without filters
	searchable []func(*S) string // what ?search= matches besides the name
	nameField  string            // the field of T that equals name, if sorting by it needs no view
	byName     bool              // the default order is that of nameField, and equal names need no order

	view func(*S, jsonview.Parts) T
	// key may return a way to sort by a field that is cheaper than view. It may be nil.
	key func(field string) func(*S) jsonview.Key
}

// listingOf returns the listing of a slice, which is in the default order.
func listingOf[S, T any](all []S, name func(*S) string, view func(*S, jsonview.Parts) T, searchable ...func(*S) string) *listing[S, T] {
	at := func(i int) S { return all[i] }
	return &listing[S, T]{all: slices.Values(all), count: len(all), at: at, name: name, searchable: searchable, view: view}
}

// named sets nameField and byName.
func (l *listing[S, T]) named(field string, byName bool) *listing[S, T] {
	l.nameField = field
	l.byName = byName
	return l
}

// list responds with the items of a slice that the query asks for.
func list[S, T any](r *request, all []S, name func(*S) string, view func(*S, jsonview.Parts) T, searchable ...func(*S) string) error {
	return listingOf(all, name, view, searchable...).respond(r)
}

// respond sends the items that the query asks for, with the parts that its columns need.
func (l *listing[S, T]) respond(r *request) error {
	var p api.Page[T]
	items, err := l.pick(r, &p)
	if err != nil {
		return err
	}
	columns := jsonview.ParseColumns(r.common.Columns)
	need := jsonview.PartsOf[T](columns)
	whole := func(item *S) T { return l.view(item, need) }
	if !r.common.Page.Present {
		return r.items(jsonview.EncodeList(nil, items, whole, columns))
	}
	p.ItemCount = len(items)
	p.PageCount = (p.FilteredCount + p.PageSize - 1) / p.PageSize
	p.Items = make([]T, len(items))
	for i := range items {
		p.Items[i] = whole(&items[i])
	}
	return r.page(p)
}

// pick returns the items that the query asks for, and sets the position and the totals in p.
func (l *listing[S, T]) pick(r *request, p *api.Page[T]) (items []S, err error) {
	filters, err := l.filters(r)
	if err != nil {
		return nil, err
	}
	order, err := l.orderOf(r)
	if err != nil {
		return nil, err
	}
	from, to := 0, math.MaxInt
	if r.common.Page.Present {
		p.Page, p.PageSize, err = r.pageOf()
		if err != nil {
			return nil, err
		}
		from = (p.Page - 1) * p.PageSize
		to = from + p.PageSize
	}
	if l.at != nil && len(filters) == 0 && order.Key == nil {
		p.TotalCount = l.count
		p.FilteredCount = l.count
		items = l.slice(from, min(to, l.count), order.Reverse)
	} else {
		items, err = l.first(filters, order, to, p)
		items = items[min(from, len(items)):]
	}
	if err == nil && from > p.FilteredCount { // the page behind a full last one is empty
		err = failed(ops.PageOutOfRange, 400, "page_out_of_range", fmt.Sprintf("Page out of range, page: %d page size: %d, len: %d", p.Page, p.PageSize, p.FilteredCount))
	}
	return items, err
}

// orderOf applies ?sort= and ?sort_reverse=.
func (l *listing[S, T]) orderOf(r *request) (jsonview.Order[S], error) {
	order := jsonview.Order[S]{Default: l.order}
	switch r.common.SortReverse.Text() {
	case "", "false":
	case "true":
		order.Reverse = true
	default:
		return order, badRequest("sort_reverse must be true or false")
	}
	switch field := r.common.Sort; {
	case field == "":
	case field != l.nameField:
		if l.key != nil {
			order.Key = l.key(field)
		}
		if order.Key == nil {
			order.Key = jsonview.FieldKey(field, l.view)
		}
	case !l.byName:
		order.Key = func(item *S) jsonview.Key { return jsonview.TextKey(l.name(item)) }
	}
	return order, nil
}

// slice returns a range of the items in the default order or its reverse.
func (l *listing[S, T]) slice(from, to int, reverse bool) []S {
	items := make([]S, max(to-from, 0))
	for i := range items {
		index := from + i
		if reverse {
			index = l.count - 1 - index
		}
		items[i] = l.at(index)
	}
	return items
}

// first returns the first n items that pass the filters, and counts the items in p.
func (l *listing[S, T]) first(filters []filter[S], order jsonview.Order[S], n int, p *api.Page[T]) (items []S, err error) {
	var item S // one variable, because it escapes
	passing := func(yield func(S) bool) {
		for item = range l.all {
			p.TotalCount++
			var passes bool
			passes, err = passesAll(filters, &item)
			if passes {
				p.FilteredCount++
			}
			if err != nil || passes && !yield(item) {
				return
			}
		}
	}
	items = order.First(passing, n)
	return items, err
}

// filter is a query parameter that one of an item's fields must match.
type filter[S any] struct {
	parameter string
	text      string
	fields    []func(*S) string
	matches   func(string) (bool, error)
}

// filters returns those of ?name= and ?search=.
func (l *listing[S, T]) filters(r *request) (filters []filter[S], err error) {
	for _, f := range []filter[S]{
		{parameter: "name", text: r.common.Name, fields: []func(*S) string{l.name}},
		{parameter: "search", text: r.common.Search, fields: append(slices.Clip(l.searchable), l.name)},
	} {
		if f.text == "" || l.name == nil {
			continue
		}
		f.matches, err = nameFilter(r, f.text)
		if err != nil {
			return nil, err
		}
		filters = append(filters, f)
	}
	return filters, nil
}

func passesAll[S any](filters []filter[S], item *S) (bool, error) {
	for _, f := range filters {
		found := false
		for i := 0; i < len(f.fields) && !found; i++ {
			var err error
			found, err = f.matches(f.fields[i](item))
			if err != nil {
				return false, badRequestf("%s filter: %v; use a simpler expression", f.parameter, err)
			}
		}
		if !found {
			return false, nil
		}
	}
	return true, nil
}

// plain answers with a list that has no pages and no filter.
func plain[T any](r *request, items []T) error {
	if field := r.common.Sort; field != "" {
		items = jsonview.SortBy(items, field, r.common.SortReverse.Text() == "true", len(items), func(item *T, _ jsonview.Parts) T { return *item })
	}
	return r.items(jsonview.EncodeList(nil, items, itself, jsonview.ParseColumns(r.common.Columns)))
}

// pagedOnRequest is list with ?paginate=true, and otherwise plain. Existing clients of these
// endpoints expect an array even if they send ?page=.
func pagedOnRequest[T any](r *request, all []T, name func(*T) string, searchable ...func(*T) string) error {
	if !r.common.Paginate {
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
	if items := jsonview.ParseColumns(r.common.Columns); items != nil {
		c = jsonview.Columns{"items": items}
		for _, k := range [...]string{"total_count", "item_count", "filtered_count", "page", "page_size", "page_count"} {
			c[k] = nil
		}
	}
	return r.send(fasthttp.StatusOK, jsonview.Encode(nil, p, c))
}

func (r *request) pageOf() (page, size int, err error) {
	invalid := badRequest("Pagination parameters are invalid")
	page, e := strconv.Atoi(r.common.Page.Text())
	if e != nil {
		return 0, 0, invalid
	}
	size, shown := pageSizeDefault, "undefined"
	if r.common.PageSize.Present {
		shown = r.common.PageSize.Text()
		if size, e = strconv.Atoi(shown); e != nil {
			return 0, 0, invalid
		}
	}
	if page < 1 || page > 1<<30 || size < 1 || size > pageSizeMax {
		return 0, 0, failed(ops.InvalidRequest, 400, "invalid_pagination_parameters",
			fmt.Sprintf("Invalid pagination parameters: page number %d, page size %s", page, shown))
	}
	return page, size, nil
}

// nameFilter is ?name= as a substring, or with use_regex=true as a regular expression.
func nameFilter(r *request, filter string) (func(string) (bool, error), error) {
	if len(filter) > maxPattern {
		return nil, badRequestf("name filter is longer than %d bytes", maxPattern)
	}
	if r.common.UseRegex {
		re, err := pattern.Compile("(?i)" + filter)
		if err != nil {
			return nil, badRequest("Pagination parameters are invalid")
		}
		return re.Match, nil
	}
	filter = strings.ToLower(filter)
	return func(s string) (bool, error) { return strings.Contains(strings.ToLower(s), filter), nil }, nil
}

// concat is append that returns more itself if list is empty, because most lists have one vhost.
func concat[S any](list, more []S) []S {
	if len(list) == 0 {
		return more
	}
	return append(list, more...)
}
