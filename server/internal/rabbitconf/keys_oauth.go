package rabbitconf

// oauthRules are the keys for OAuth 2.
var oauthRules = []rule{}
