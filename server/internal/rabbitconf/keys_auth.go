package rabbitconf

// authRules are the keys for authentication backends, mechanisms and anonymous logins.
var authRules = []rule{}

// termKeys are the keys whose Erlang term is not flattened. Its source text is the entry's value.
var termKeys = []string{}
