package call

import (
	"github.com/logd-io/logd/internal/wire/pages"
)

// SendPages streams the pages that fill writes. pageBytes is the size that the caller has asked for.
func SendPages[M any](snd *Sender, pageBytes uint32, fill func(*pages.Writer[M]) error) error {
	w := pages.NewWriter(new(M), int(min(pageBytes, pages.MaxBytes)), func(page *M) error { return snd.Send(page) })
	if err := fill(w); err != nil {
		return err
	}
	return w.Close()
}
