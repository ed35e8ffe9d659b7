package redisnode

// LookupInterval lets the black-box tests shorten the time between lookups.
var LookupInterval = &lookupInterval
