package redisstore

// ClaimSource is the source of claim.lua.
var ClaimSource = claimSource
