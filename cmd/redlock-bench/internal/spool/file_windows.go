package spool

import (
	"crypto/rand"
	"os"
	"path/filepath"
)

// dirVariable is the environment variable that sets os.TempDir.
const dirVariable = "TMP"

// deleteOnClose is FILE_FLAG_DELETE_ON_CLOSE, which os.OpenFile passes to Windows.
const deleteOnClose = 0x04000000

// createTemp creates a file that Windows deletes when it is closed or the process ends.
func createTemp() (*os.File, error) {
	name := filepath.Join(os.TempDir(), "redlock-bench-"+rand.Text())
	return os.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_EXCL|deleteOnClose, 0o600)
}
