//go:build js

// Command wasm evaluates the demo page's queries in the browser.
package main

import (
	"runtime/debug"
	"syscall/js"

	"github.com/quorumlock/quorumlock/examples/orders/internal/page/scene"
)

type asked struct {
	text   string
	answer js.Value // callback that receives the result
}

func main() {
	debug.SetGCPercent(400) // scenarios allocate little, and a collection takes longer than a frame
	questions := make(chan asked, 1)
	js.Global().Set("askLibrary", js.FuncOf(func(_ js.Value, args []js.Value) any {
		questions <- asked{args[0].String(), args[1]}
		return nil
	}))
	js.Global().Call("libraryIsReady")
	scene.Serve(func() ([]byte, func([]byte), bool) {
		q := <-questions
		return []byte(q.text), func(a []byte) { q.answer.Invoke(string(a)) }, true
	})
}
