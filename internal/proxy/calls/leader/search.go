package leader

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/wire/record"
)

// CheckSearch refuses a page of topics or consumers from an older leader that has ignored the request's field contains. Filtering
// the page here could leave it empty, without a name at which to continue.
func CheckSearch[T interface{ GetName() string }](node, contains string, page []T, topicOf func(T) string) error {
	search := record.SearchNames(contains)
	for _, item := range page {
		if !search.Matches(topicOf(item), item.GetName()) {
			return status.Errorf(codes.Unimplemented, "the leader %s runs a version of logd that cannot search names; omit contains, or upgrade all nodes first", node)
		}
	}
	return nil
}
