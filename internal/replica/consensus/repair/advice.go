package repair

import (
	"errors"
	"path"
	"regexp"
	"strings"

	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/commitlog"
)

var shellWord = regexp.MustCompile(`^[\w/.][\w/.-]*$`)

// exportAdvice is for a node that has lost its term, which logd recover needs.
const exportAdvice = "If this is a single server, it needs no older backup: logd inspect export -accept-damage saves its intact records. " +
	"Then move its data directory aside, and make a new one with logd inspect import"

// salvageAdvice says what to do if no other node has the entries of a corrupt file. It ends with the command, for copying.
func salvageAdvice(file string) string {
	dir := path.Clean(file[:max(strings.LastIndex(file, datadir.Subdir+"/log"), 0)])
	if strings.HasPrefix(dir, "-") {
		dir = "./" + dir
	}
	if !shellWord.MatchString(dir) {
		dir = "'" + strings.ReplaceAll(dir, "'", `'\''`) + "'"
	}
	return "If this is a single server, this command saves its intact records while it is stopped. " +
		"It first lists what only a backup can bring back, and it keeps the original files: logd recover -accept-damage " + dir
}

// Advice returns the remedy if err says that the log is too corrupt to open, and otherwise "".
func Advice(err error) string {
	corrupt, ok := errors.AsType[*commitlog.CorruptError](err)
	if !ok || !strings.Contains(corrupt.Path, datadir.Subdir+"/log") {
		return ""
	}
	return "If the cluster has other nodes, replace this one. " + salvageAdvice(corrupt.Path)
}
