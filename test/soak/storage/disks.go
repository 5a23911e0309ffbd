package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

	"github.com/logd-io/logd/test/harness"
)

const (
	diskSize     = 96 << 20
	namespaceEnv = "LOGD_TEST_SOAK_NAMESPACE"
)

// enterNamespace restarts the program in a mount namespace, so that its mounts need no root and end with it.
func enterNamespace(ctx context.Context) error {
	if os.Getenv(namespaceEnv) != "" {
		return nil
	}
	unshare, err := exec.LookPath("unshare")
	if err != nil {
		return err
	}
	if err := command(ctx, unshare, "-rm", "true"); err != nil {
		return err
	}
	return syscall.Exec(unshare, append([]string{unshare, "-rm"}, os.Args...), append(os.Environ(), namespaceEnv+"=1"))
}

func mount(ctx context.Context, dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return command(ctx, "mount", "-t", "tmpfs", "-o", fmt.Sprintf("size=%d,mode=700", diskSize), "none", dir)
}

// unmount leaves a copy of the files in dir.
func unmount(ctx context.Context, dir string) error {
	kept := dir + ".kept"
	return errors.Join(command(ctx, "cp", "-a", dir, kept), command(ctx, "umount", dir), os.Remove(dir), os.Rename(kept, dir))
}

func foreignFile(n *harness.Node) string { return filepath.Join(n.DataDir, "foreign") }

// takeFreeSpace grows the foreign file until the disk has no byte left.
func takeFreeSpace(n *harness.Node) error {
	f, err := os.OpenFile(foreignFile(n), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	block := make([]byte, 1<<20)
	for range diskSize/len(block) + 1 {
		if _, err := f.Write(block); errors.Is(err, syscall.ENOSPC) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return fmt.Errorf("the disk of %s holds more than %d bytes", n.Name, diskSize)
}

func command(ctx context.Context, name string, args ...string) error {
	if out, err := exec.CommandContext(ctx, name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}
