package harness

import "os"

// InDir calls run(dir). If dir is "", it passes a new temporary folder whose name begins with prefix. It removes that
// folder on success, and otherwise reports the folder's path through logf.
func InDir(dir, prefix string, logf func(format string, args ...any), run func(dir string) error) error {
	if dir != "" {
		return run(dir)
	}
	dir, err := os.MkdirTemp("", prefix)
	if err != nil {
		return err
	}
	if err := run(dir); err != nil {
		logf("data and logs are kept in %s", dir)
		return err
	}
	return os.RemoveAll(dir)
}
