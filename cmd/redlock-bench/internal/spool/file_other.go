//go:build !windows

package spool

import "os"

// dirVariable is the environment variable that sets os.TempDir.
const dirVariable = "TMPDIR"

// createTemp creates a file and unlinks it, so that not even a killed process leaves it behind.
func createTemp() (*os.File, error) {
	file, err := os.CreateTemp("", "redlock-bench-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}
