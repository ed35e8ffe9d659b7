// Package browser double-clicks an HTML form in Chromium, against two instances of a
// service. It requires Chromium, PostgreSQL and Redis.
package browser
