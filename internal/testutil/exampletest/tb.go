// Package exampletest gives an Example function a testing.TB, so that it can call test helpers.
//
// Only tests may import it.
package exampletest

import (
	"context"
	"fmt"
	"io"
	"os"
	"testing"
)

// TB stands in for a test's *testing.T. It prints failures to standard output, so that the example
// fails. Only the example's goroutine may call Cleanup, TempDir and Close.
type TB struct {
	testing.TB // nil: a method that TB does not define panics

	ctx      context.Context //nolint:containedctx // testing.TB.Context returns it
	cancel   context.CancelFunc
	cleanups []func()
}

// New returns a TB. The caller must call Close when the example ends.
func New() *TB {
	ctx, cancel := context.WithCancel(context.Background())
	return &TB{ctx: ctx, cancel: cancel}
}

// Close cancels the context, and then calls the functions given to Cleanup, the last one first.
func (t *TB) Close() {
	t.cancel()
	for len(t.cleanups) > 0 {
		last := len(t.cleanups) - 1
		cleanup := t.cleanups[last]
		t.cleanups = t.cleanups[:last]
		cleanup()
	}
}

// Cleanup registers f for Close to call.
func (t *TB) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

// Context returns a context that Close cancels.
func (t *TB) Context() context.Context { return t.ctx }

// TempDir returns a new directory that Close removes.
func (t *TB) TempDir() string {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("remove the temporary directory: %v", err)
		}
	})
	return dir
}

// Helper does nothing.
func (*TB) Helper() {}

// Name returns "Example".
func (*TB) Name() string { return "Example" }

// Output returns standard error, which is not compared with the example's expected output.
func (*TB) Output() io.Writer { return os.Stderr }

// Errorf prints a failure to standard output.
func (*TB) Errorf(format string, args ...any) {
	fmt.Println("FAIL:", fmt.Sprintf(format, args...)) //nolint:forbidigo // an example fails by its output
}

// FailNow panics, since an example has no other way to stop from within a helper.
func (*TB) FailNow() { panic("the example failed") }

// Fatal panics with the message.
func (*TB) Fatal(args ...any) { panic(fmt.Sprint(args...)) }

// Fatalf panics with the formatted message.
func (*TB) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
