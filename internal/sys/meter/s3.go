package meter

import "maps"

// S3Reply is an operation of the S3 API, such as "PutObject", with the HTTP status of its reply.
type S3Reply struct {
	Operation string
	Status    int
}

// CountS3Reply counts one reply, unless n is nil. The operation must come from a fixed set.
func (n *Node) CountS3Reply(operation string, status int) {
	if n == nil {
		return
	}
	n.s3Mu.Lock()
	defer n.s3Mu.Unlock()
	if n.s3Replies == nil {
		n.s3Replies = map[S3Reply]uint64{}
	}
	n.s3Replies[S3Reply{operation, status}]++
}

// S3Replies returns the number of replies of each kind.
func (n *Node) S3Replies() map[S3Reply]uint64 {
	n.s3Mu.Lock()
	defer n.s3Mu.Unlock()
	return maps.Clone(n.s3Replies)
}
