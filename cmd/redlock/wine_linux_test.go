//go:build amd64

package main

import (
	"bytes"
	"debug/pe"
	"encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/quorumlock/quorumlock/internal/harness/proc"
	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
)

// A wine is a temporary installation of Wine.
type wine struct {
	dir string   // holds redlock.exe, and this package's tests as command.exe
	env []string // the environment entries that select the installation
}

// installWine builds the Windows programs, and starts Wine until the test ends.
func installWine(t *testing.T) *wine {
	if testing.Short() {
		t.Skip("slow")
	}
	proc.RequireProgram(t, "wine")
	redisproc.Require(t)

	dir := t.TempDir()
	target := []string{"GOOS=windows", "GOARCH=amd64", "CGO_ENABLED=0"}
	runTool(t, target, "go", "build", "-buildvcs=false", "-o", filepath.Join(dir, "redlock.exe"))
	runTool(t, target, "go", "test", "-c", "-vet=off", "-o", filepath.Join(dir, "command.exe"))

	env := []string{
		"WINEPREFIX=" + dir, "HOME=" + dir, "TMPDIR=" + dir, "WINEDEBUG=-all", "DISPLAY=", "WAYLAND_DISPLAY=",
		"WINEDLLOVERRIDES=mscoree,mshtml,winemenubuilder.exe=", // no download of Mono or Gecko, and no menu entries
	}
	runTool(t, env, "wineserver", "-p120") // exits after two idle minutes, in case the test crashes
	t.Cleanup(func() {
		runTool(t, env, "wineserver", "-k")
		runTool(t, env, "wineserver", "-w")
	})
	runTool(t, env, "wine", "wineboot", "--init")

	// Go's runtime needs this library, which Wine 8.0 lacks.
	library := filepath.Join(dir, "drive_c/windows/system32/bcryptprimitives.dll")
	if _, err := os.Stat(library); err != nil {
		if err := os.WriteFile(library, randomLibrary(), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return &wine{dir, env}
}

// runTool runs a program with additional environment entries, and stops the test if it fails.
func runTool(t *testing.T, env []string, name string, args ...string) {
	t.Helper()
	// Wine's background processes would keep a pipe open.
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(name, args...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), log, log
	if err := cmd.Run(); err != nil {
		output, _ := os.ReadFile(log.Name())
		t.Fatalf("%v: %v\n%s", cmd, err, output)
	}
}

// randomLibrary returns a DLL without code. Its one export forwards ProcessPrng to
// RtlGenRandom, which takes the same arguments and is exported as SystemFunction036.
func randomLibrary() []byte {
	const (
		page = 0x1000 // the size of the headers and of the only section, in the file and in memory

		// The addresses of the export tables and their strings, which follow the export directory.
		functions = page + 0x40
		names     = page + 0x50
		ordinals  = page + 0x60 // one zero
		name      = page + 0x70
		forwarder = page + 0x80
	)
	image := make([]byte, 2*page)
	put := func(offset int, values ...any) {
		var b bytes.Buffer
		for _, v := range values {
			binary.Write(&b, binary.LittleEndian, v)
		}
		copy(image[offset:], b.Bytes())
	}
	optional := pe.OptionalHeader64{
		Magic: 0x20b, ImageBase: 0x180000000, SectionAlignment: page, FileAlignment: page,
		SizeOfImage: 2 * page, SizeOfHeaders: page, Subsystem: pe.IMAGE_SUBSYSTEM_WINDOWS_CUI,
		DllCharacteristics: pe.IMAGE_DLLCHARACTERISTICS_NX_COMPAT, NumberOfRvaAndSizes: 16,
	}
	optional.DataDirectory[pe.IMAGE_DIRECTORY_ENTRY_EXPORT] = pe.DataDirectory{VirtualAddress: page, Size: page}
	file := pe.FileHeader{
		Machine: pe.IMAGE_FILE_MACHINE_AMD64, NumberOfSections: 1, SizeOfOptionalHeader: uint16(binary.Size(optional)),
		Characteristics: pe.IMAGE_FILE_EXECUTABLE_IMAGE | pe.IMAGE_FILE_LARGE_ADDRESS_AWARE | pe.IMAGE_FILE_DLL,
	}
	section := pe.SectionHeader32{
		VirtualAddress: page, VirtualSize: page, PointerToRawData: page, SizeOfRawData: page,
		Characteristics: pe.IMAGE_SCN_CNT_INITIALIZED_DATA | pe.IMAGE_SCN_MEM_READ,
	}
	directory := struct {
		_                                    [4]uint32
		FirstOrdinal, NumFunctions, NumNames uint32
		Functions, Names, Ordinals           uint32
	}{FirstOrdinal: 1, NumFunctions: 1, NumNames: 1, Functions: functions, Names: names, Ordinals: ordinals}

	put(0, []byte("MZ"))
	put(0x3c, uint32(0x40), []byte("PE\x00\x00"), file, optional, section) // the signature's offset comes first
	put(page, directory)
	put(functions, uint32(forwarder))
	put(names, uint32(name))
	put(name, []byte("ProcessPrng"))
	put(forwarder, []byte("advapi32.SystemFunction036"))
	return image
}
