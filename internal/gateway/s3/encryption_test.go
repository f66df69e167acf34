package s3

import (
	"net/http"

	"github.com/ashlarfs/ashlar/internal/gateway/s3/s3err"
	"github.com/ashlarfs/ashlar/internal/state"
	"github.com/ashlarfs/ashlar/internal/wire"
)

func (w *world) encryption() {
	rule := func(fields string) string {
		return "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>" + fields +
			"</ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
	}
	const sseS3 = "<SSEAlgorithm>AES256</SSEAlgorithm>"
	refused := func() {
		w.fails(s3err.ServerSideEncryptionConfigurationNotFoundError, get, "?encryption", "")
		w.fails(s3err.NotImplemented, put, "?encryption", rule(sseS3))
		w.fails(s3err.NotImplemented, del, "?encryption", "")
		w.fails(s3err.NotImplemented, put, "k", "data", encryptionHeader, aes256)
		w.ok(put, "old", "data").has(encryptionHeader, "")
	}
	// The test machine may lack LUKS, so the test writes the record without the check of the command.
	require := func(on bool) {
		w.must(state.Change(w.ctx, w.admin, wire.EncryptionDocument, func(s *wire.EncryptionSettings) { s.Required = on }))
	}
	refused()
	require(true)
	defer require(false)
	w.ok(put, "k", "data", encryptionHeader, aes256).has(encryptionHeader, aes256)
	w.ok(get, "old", "").is(http.StatusOK, "data").has(encryptionHeader, aes256)
	w.ok(head, "k", "").has(encryptionHeader, aes256)
	w.ok(put, "k", "", "X-Amz-Copy-Source", w.Name+"/k", encryptionHeader, aes256).has(encryptionHeader, aes256)
	w.ok(post, "big?uploads", "", encryptionHeader, aes256).has(encryptionHeader, aes256)
	w.ok(put, "?encryption", rule(sseS3))
	w.ok(del, "?encryption", "").is(http.StatusNoContent, "")
	w.ok(get, "?encryption", "").contains(sseS3)

	w.fails(s3err.NotImplemented, put, "k", "other", encryptionHeader, "aws:kms")
	w.fails(s3err.InvalidArgument, put, "k", "other", encryptionHeader, "aes")
	w.fails(s3err.NotImplemented, put, "k", "other", encryptionHeader+"-Customer-Algorithm", aes256)
	w.fails(s3err.NotImplemented, put, "?encryption", rule("<SSEAlgorithm>aws:kms</SSEAlgorithm>"))
	w.fails(s3err.NotImplemented, put, "?encryption", rule(sseS3+"<KMSMasterKeyID>k</KMSMasterKeyID>"))
	w.fails(s3err.MalformedXML, put, "?encryption", rule(""))
	w.holds("k", "data")
	require(false)
	refused()
}
