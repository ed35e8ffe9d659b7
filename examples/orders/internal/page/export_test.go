package page

import "time"

// Exported for the tests, which are in an external package to avoid an import
// cycle through package local.
var (
	Put  = put
	Wrap = wrap
)

func init() { queryTimeout = time.Minute }
