package clitest

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// OnTerminal calls write with a pseudo-terminal, and returns what has arrived there.
func OnTerminal(t *testing.T, write func(terminal io.Writer)) string {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("this system has no pseudo-terminals: %v", err)
	}
	defer screen.Close()
	require.NoError(t, unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	shown := make(chan []byte, 1)
	go func() {
		text, _ := io.ReadAll(screen) // closing the terminal ends the read with EIO
		shown <- text
	}()
	func() {
		defer terminal.Close()
		write(terminal)
	}()
	return strings.ReplaceAll(string(<-shown), "\r\n", "\n")
}
