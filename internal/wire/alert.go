package wire

// alertMax is the most bytes of a message with its receiver.
const alertMax = 512 << 10

// DeliverAlert has a node bring a message to a receiver, unless it has done so under that ID. It
// goes on if the caller is lost. Without JSON it only asks. Answer: AlertDelivery.
//
//wire:message 370
type DeliverAlert struct {
	ID   string `wire:"nameMax"`
	JSON []byte `wire:"alertMax"` // receiver and message, as internal/monitor/alert has them
}

// AlertDelivery is what a node has done with a message.
//
//wire:message 371
type AlertDelivery struct {
	UnderWay bool
	Done     bool
	Problem  string `wire:"textMax"` // why it is not done, or whom it did not reach though it is
}
