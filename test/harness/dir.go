package harness

import "os"

// InDir calls run with dir. If dir is empty, it makes a temporary folder whose name begins with prefix.
// It removes that folder if run succeeds, and otherwise says where the folder is.
func InDir(dir, prefix string, say func(format string, args ...any), run func(dir string) error) error {
	if dir != "" {
		return run(dir)
	}
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return err
	}
	if err := run(dir); err != nil {
		say("data and logs are kept in %s", dir)
		return err
	}
	return os.RemoveAll(dir)
}
