package spool

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"unsafe"
)

// A tempFile is an array of records on disk. The first write creates the file, and the
// operating system deletes it when it is closed or the process ends.
// After a failed write, the array is in memory instead.
type tempFile[T any] struct {
	file   *os.File    // nil before the first write, and after the move to memory
	length int64       // number of records in file
	memory []T         // all records, or nil if no write has failed
	warn   func(error) // if not nil, called with the write error that caused the move to memory
}

// write stores records, starting at index. If the file cannot be written, as on a full disk, write moves
// all records to memory and continues there. It fails only if it cannot read them back from the file.
func (f *tempFile[T]) write(records []T, index int64) error {
	if f.memory == nil {
		cause := f.writeFile(records, index)
		if cause == nil {
			f.length = max(f.length, index+int64(len(records)))
			return nil
		}
		if err := f.moveToMemory(); err != nil {
			return err
		}
		if f.warn != nil {
			f.warn(cause)
		}
	}
	replaced := copy(f.memory[index:], records)
	f.memory = append(f.memory, records[replaced:]...)
	return nil
}

// moveToMemory reads the file into f.memory and deletes it, to free disk space for spawned servers.
func (f *tempFile[T]) moveToMemory() error {
	all := make([]T, f.length)
	if f.length > 0 {
		if err := f.read(all, 0); err != nil {
			return err
		}
	}
	f.close()
	f.file, f.memory = nil, all
	return nil
}

// writeFile writes records to disk at index, and creates the file first if there is none.
func (f *tempFile[T]) writeFile(records []T, index int64) error {
	if f.file == nil {
		file, err := createTemp()
		if err != nil {
			return fileError("create", err)
		}
		f.file = file
	}
	_, err := f.file.WriteAt(asBytes(records), index*sizeOf[T]())
	return fileError("write", err)
}

// read fills records with the stored records that start at index, from the file or from memory.
func (f *tempFile[T]) read(records []T, index int64) error {
	if f.memory != nil {
		copy(records, f.memory[index:])
		return nil
	}
	_, err := f.file.ReadAt(asBytes(records), index*sizeOf[T]())
	return fileError("read", err)
}

func (f *tempFile[T]) close() {
	if f.file != nil {
		f.file.Close() // the contents no longer matter
	}
}

// CheckDir returns an error if a Spool could not write to the temporary directory now.
func CheckDir() error {
	var f tempFile[byte]
	defer f.close()
	return f.writeFile([]byte{0}, 0)
}

// fileError adds the directory and the fix to err. It returns nil if err is nil.
func fileError(op string, err error) error {
	if err == nil {
		return nil
	}
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		err = pathErr.Err // omit the path: the file was never created, or is already unlinked
	}
	return fmt.Errorf("%s a temporary file in %s: %w: set %s to a writable directory with free space", op, os.TempDir(), err, dirVariable)
}

// sizeOf returns the number of bytes that one T occupies, in memory and in the file.
func sizeOf[T any]() int64 {
	var record T
	return int64(unsafe.Sizeof(record))
}

// asBytes returns the memory of records. Only this process reads the file, so it needs
// no portable encoding.
func asBytes[T any](records []T) []byte {
	data := unsafe.Pointer(unsafe.SliceData(records))
	return unsafe.Slice((*byte)(data), int64(len(records))*sizeOf[T]())
}
