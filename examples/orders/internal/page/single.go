package page

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"html/template"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// program is the import path of the WebAssembly command.
const program = "github.com/quorumlock/quorumlock/examples/orders/internal/page/wasm"

// Write writes the page as a standalone HTML file that embeds the library as
// WebAssembly. It requires the Go toolchain and must run inside the repository.
func Write(file string) error {
	if err := os.WriteFile(file, nil, 0o644); err != nil { // fail before the slow build
		return err
	}
	c := content{Charset: "windows-1252", Single: true}
	library, err := compile()
	if err != nil {
		return err
	}
	c.Library = template.HTML(library)
	exec, err := wasmExec()
	if err != nil {
		return err
	}
	c.Exec = template.JS(exec)
	a := &Child{}
	defer a.Close()
	page, err := fill(a, c)
	if err != nil {
		return err
	}
	return os.WriteFile(file, page, 0o644)
}

// compile builds the WebAssembly binary and returns it compressed and escaped.
func compile() ([]byte, error) {
	dir, err := os.MkdirTemp("", "orders-page")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	out := filepath.Join(dir, "wasm")
	// Without inlining outside the standard library, the page is 4% smaller.
	cmd := exec.Command("go", "build", "-trimpath", "-gcflags=github.com/...=-l", "-ldflags=-s -w", "-o", out, program)
	cmd.Env = append(os.Environ(), "GOOS=js", "GOARCH=wasm")
	if text, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("page: go build %s (install Go and run inside the repository): %w\n%s", program, err, bytes.TrimSpace(text))
	}
	wasm, err := os.ReadFile(out)
	if err != nil {
		return nil, err
	}
	var packed bytes.Buffer
	z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	_, err = z.Write(wasm)
	if err := errors.Join(err, z.Close()); err != nil {
		return nil, err
	}
	return wrap(packed.Bytes()), nil
}

// wrap encodes data for a script element in a windows-1252 document, one
// character per byte; base64 would be a third larger. It escapes backslashes
// and bytes that are special to HTML as a backslash followed by the byte XOR
// 0x20.
func wrap(data []byte) []byte {
	out := make([]byte, 0, len(data)+len(data)/32)
	for _, c := range data {
		switch c {
		case 0, '\r', '<', '\\':
			out = append(out, '\\', c^0x20)
		default:
			out = append(out, c)
		}
	}
	return out
}

// wasmExec returns wasm_exec.js from the Go distribution.
func wasmExec() ([]byte, error) {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	return os.ReadFile(filepath.Join(strings.TrimSpace(string(root)), "lib", "wasm", "wasm_exec.js"))
}
