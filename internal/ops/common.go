package ops

// Groups selects the parts of Common that an operation takes.
type Groups uint8

const (
	Columns    Groups = 1 << iota // ColumnQuery
	Sorting                       // SortQuery
	Paging                        // PageQuery
	OptIn                         // OptInQuery
	Rates                         // RateQuery
	QueryLogin                    // LoginQuery
	Erasure                       // ErasureQuery

	List = Columns | Sorting
	// Pages makes the response an api.Page if the request has the parameter page.
	Pages = List | Paging
	// PagesOnRequest is for lists whose clients expect an array even if they send that parameter.
	PagesOnRequest = Pages | OptIn
)

// Common has the parameters that many operations share. Any value decodes, because an operation
// ignores the groups that it does not take.
type Common struct {
	ColumnQuery
	SortQuery
	PageQuery
	OptInQuery
	RateQuery
	LoginQuery
	LossQuery
	ErasureQuery
}

// ColumnQuery selects the fields of a response.
type ColumnQuery struct {
	Columns string `query:"columns" doc:"The fields to return, such as name,message_stats.publish"`
}

// SortQuery orders a list.
type SortQuery struct {
	Sort        string    `query:"sort" doc:"The field to sort by"`
	SortReverse Raw[bool] `query:"sort_reverse"`
}

// PageQuery filters a list and selects a page of it.
type PageQuery struct {
	Page     Raw[int] `query:"page" doc:"Returns this page instead of an array. The first is 1."`
	PageSize Raw[int] `query:"page_size" doc:"100 by default, and at most 500"`
	Name     string   `query:"name" doc:"A part of the name"`
	Search   string   `query:"search" doc:"Like name, but also matches fields such as the user"`
	UseRegex bool     `query:"use_regex" doc:"Treats name and search as regular expressions"`
}

// OptInQuery enables PageQuery.
type OptInQuery struct {
	Paginate bool `query:"paginate" doc:"Enables pages and filters"`
}

// RateQuery requests samples.
type RateQuery struct {
	LengthsAge   Raw[int] `query:"lengths_age" doc:"Includes this many seconds of queue lengths"`
	LengthsIncr  Raw[int] `query:"lengths_incr" doc:"Seconds between samples"`
	MessagesAge  Raw[int] `query:"msg_rates_age" doc:"Includes this many seconds of message counters"`
	MessagesIncr Raw[int] `query:"msg_rates_incr" doc:"Seconds between samples"`
	BytesAge     Raw[int] `query:"data_rates_age" doc:"Includes this many seconds of byte counters"`
	BytesIncr    Raw[int] `query:"data_rates_incr" doc:"Seconds between samples"`
}

// LoginQuery serves a browser's download, which cannot set a header.
type LoginQuery struct {
	Auth string `query:"auth" doc:"USER:PASSWORD in base64, instead of the header Authorization"`
}

// ErasureQuery belongs to the purges and deletions.
type ErasureQuery struct {
	Permanent Raw[bool] `query:"permanent" doc:"Bypasses the trash"`
}

// LossQuery belongs to the destructive operations.
type LossQuery struct {
	MaxLost Raw[uint] `query:"max-lost" doc:"Fails with 409 if more messages would be lost. Actions on selected messages refuse it."`
}
