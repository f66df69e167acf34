// Package s3err defines the errors that the S3 gateway sends to its clients.
package s3err

import (
	"fmt"
	"slices"
)

// Code is an error code of the S3 API with its HTTP status.
type Code struct {
	Name   string
	Status int
}

// Error implements the error interface, so that a Code can be the target of errors.Is.
func (c Code) Error() string { return c.Name }

// New returns an error with this code and a formatted message.
func (c Code) New(format string, args ...any) *Error {
	return &Error{Code: c, Message: fmt.Sprintf(format, args...)}
}

// Detail is an additional element of an error response, such as ArgumentName.
type Detail struct{ Name, Value string }

// Error is the refusal of a request.
type Error struct {
	Code    Code
	Message string
	Details []Detail
}

// Error implements the error interface.
func (e *Error) Error() string { return e.Code.Name + ": " + e.Message }

// Unwrap returns the code.
func (e *Error) Unwrap() error { return e.Code }

// With returns a copy of the error with one more detail.
func (e *Error) With(name, value string) *Error {
	return &Error{Code: e.Code, Message: e.Message, Details: append(slices.Clip(e.Details), Detail{name, value})}
}
