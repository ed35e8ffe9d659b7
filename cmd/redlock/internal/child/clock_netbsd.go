package child

// sharedClock is CLOCK_MONOTONIC, which package unix does not define for NetBSD.
const sharedClock = 3
