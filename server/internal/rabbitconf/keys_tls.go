package rabbitconf

// tlsRules are the keys for TLS and client certificates.
var tlsRules = []rule{}
