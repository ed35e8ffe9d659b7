//go:build ignore

// This LD_PRELOAD library skews a server's wall clock according to the shared
// file named by QUORUMLOCK_CLOCK. The build constraint above hides it from the
// go command; skew.go compiles it at run time.
//
// Key expiry and uptime use the wall clock: clock_gettime with CLOCK_REALTIME,
// gettimeofday and time. The server's timers use CLOCK_MONOTONIC, which cannot
// be set and so is not skewed. The library makes raw system calls, because an
// allocator may read the time before libc is initialized.

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND 1000000000LL

_Static_assert(sizeof(long) == 8, "struct timespec must match the kernel's layout");

// A setting defines the skewed time as shown + (now - real) * rate. Times are
// in Unix nanoseconds.
struct setting {
	int64_t real, shown;
	double rate;
};

// The writer fills an unused slot before updating current, so readers never see
// a partial update.
static const struct page {
	uint8_t current;
	struct setting settings[128] __attribute__((aligned(64)));
} *page;

__attribute__((constructor)) static void map_page(void)
{
	const char *path = getenv("QUORUMLOCK_CLOCK");
	int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
	if (file < 0)
		return;
	void *mapped = mmap(NULL, sizeof(*page), PROT_READ, MAP_SHARED, file, 0);
	close(file);
	if (mapped != MAP_FAILED)
		page = mapped;
}

static int64_t now(void)
{
	struct timespec real;
	syscall(SYS_clock_gettime, CLOCK_REALTIME, &real);
	int64_t t = real.tv_sec * SECOND + real.tv_nsec;
	if (page) {
		const struct setting *s = &page->settings[__atomic_load_n(&page->current, __ATOMIC_ACQUIRE)];
		t = s->shown + (int64_t)((double)(t - s->real) * s->rate);
	}
	return t;
}

int clock_gettime(clockid_t clock, struct timespec *at)
{
	if (clock != CLOCK_REALTIME && clock != CLOCK_REALTIME_COARSE)
		return syscall(SYS_clock_gettime, clock, at);
	int64_t t = now();
	at->tv_sec = t / SECOND;
	at->tv_nsec = t % SECOND;
	return 0;
}

int gettimeofday(struct timeval *restrict at, void *restrict zone)
{
	(void)zone;
	int64_t t = now();
	at->tv_sec = t / SECOND;
	at->tv_usec = t % SECOND / 1000;
	return 0;
}

time_t time(time_t *at)
{
	time_t t = now() / SECOND;
	if (at)
		*at = t;
	return t;
}
