package proc

import (
	"os/exec"
	"syscall"
	"testing"
)

// The tests of redisproc check the effects of these attributes on a real server.
func TestStartAddsToCallersAttributes(t *testing.T) {
	cmd, attr := exec.Command("true"), new(syscall.SysProcAttr)
	cmd.SysProcAttr = attr
	p, err := Start(cmd, syscall.SIGQUIT)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Wait(); err != nil || cmd.SysProcAttr != attr || !attr.Setpgid || attr.Pdeathsig != syscall.SIGQUIT {
		t.Errorf("Wait = %v, attributes = %+v", err, attr)
	}
}
