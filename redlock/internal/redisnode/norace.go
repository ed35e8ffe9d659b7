//go:build linux && !race

package redisnode

const raceEnabled = false
