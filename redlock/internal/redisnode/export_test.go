package redisnode

// LookupInterval lets the black-box tests shorten the time between lookups.
var LookupInterval = &lookupInterval

// DefaultLookupInterval is the time between lookups outside of tests.
var DefaultLookupInterval = lookupInterval
