package csi

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/ashlarfs/ashlar"
	"github.com/ashlarfs/ashlar/admin"
)

// callError is an error with a gRPC code. Its text omits the code, so that it reads well when it is wrapped.
type callError struct {
	code codes.Code
	text string
}

func (e callError) Error() string { return e.text }

func (e callError) GRPCStatus() *status.Status { return status.New(e.code, e.text) }

func errorf(code codes.Code, format string, a ...any) error {
	return callError{code, fmt.Sprintf(format, a...)}
}

// statusCodes translates the cluster's errors. Kubernetes assumes that a call may have taken effect
// only after codes such as Unavailable and Aborted.
var statusCodes = map[ashlar.Kind]codes.Code{
	ashlar.Invalid: codes.InvalidArgument, ashlar.NotExist: codes.NotFound, ashlar.Busy: codes.FailedPrecondition,
	ashlar.Permission: codes.PermissionDenied, ashlar.ReadOnly: codes.PermissionDenied, ashlar.Auth: codes.Unauthenticated,
	ashlar.NoSpace: codes.ResourceExhausted, ashlar.Quota: codes.ResourceExhausted, ashlar.TooBig: codes.ResourceExhausted,
	ashlar.Exist: codes.Aborted, ashlar.NotEmpty: codes.Aborted, ashlar.Conflict: codes.Aborted,
	ashlar.Unsupported: codes.FailedPrecondition,
}

func statusOf(err error) error {
	if _, ok := status.FromError(err); ok {
		return err
	}
	text := err.Error()
	if hint := admin.Hint(err); hint != "" {
		text += "; " + hint
	}
	if code, ok := statusCodes[ashlar.KindOf(err)]; ok {
		return status.Error(code, text)
	}
	return status.Error(codes.Unavailable, text)
}

func invalidf(format string, a ...any) error {
	return errorf(codes.InvalidArgument, format, a...)
}

// ignore returns nil if err is the expected error.
func ignore(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}
