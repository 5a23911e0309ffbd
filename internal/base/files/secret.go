package files

import (
	"fmt"
	"io/fs"
)

// CheckSecretMode returns an error, which begins with name, if others can access a file of that mode or its group can
// write it. The group may read it: that is how a process without root gets a mounted secret.
func CheckSecretMode(name string, mode fs.FileMode) error {
	if mode&0o027 == 0 {
		return nil
	}
	return fmt.Errorf("%s has mode %04o, which gives others access (the limit is 0640): for a Kubernetes Secret, set defaultMode: 0440 "+
		`on the volume and fsGroup on the pod; in a Nomad template, set perms = "0600"; otherwise run chmod 600 on it`, name, mode.Perm())
}
