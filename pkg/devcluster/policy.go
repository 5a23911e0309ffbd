package devcluster

import (
	"errors"
	"io"
	"io/fs"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
)

// legacyHeader begins a policy from before the action manage.
const legacyHeader = `# Rules: p, <name in the certificate>, *, <action>. Nodes read this file
# again when it changes.
`

const header = `# Rules: p, <name in the certificate>, <topic or *>, <action>. Nodes reload this
# file when it changes.

# Clients of the proxy may configure, delete and back up topics.
p, proxy1, *, manage

`

// policy is the policy of a development cluster. Clients of its proxy act as the proxy, since a
// plaintext listener cannot distinguish them.
const policy = header + `p, client, *, produce
p, client, *, consume

p, admin, *, produce
p, admin, *, consume
p, admin, *, admin

p, proxy1, *, impersonate
p, proxy1, *, produce
p, proxy1, *, consume

p, nodes, *, join
g, node1, nodes
g, node2, nodes
g, node3, nodes
g, node4, nodes
g, node5, nodes
g, node6, nodes
g, node7, nodes
g, node8, nodes
g, node9, nodes
`

// makePolicy writes the policy. An existing file may have been edited, so only its legacyHeader is replaced. That grants
// manage once, and the rule stays away if the user removes it.
func makePolicy(file string) error {
	old, err := files.ReadText(file, files.MaxText)
	text := policy
	if !errors.Is(err, fs.ErrNotExist) {
		before, after, isLegacy := strings.Cut(strings.ReplaceAll(string(old), "\r\n", "\n"), legacyHeader)
		if !isLegacy { // the nodes report a file that cannot be read
			return nil
		}
		text = before + header + after
	}
	return files.Replace(file, 0o600, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}
