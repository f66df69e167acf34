package wire

const (
	kindDeliverAlert  Kind = 370
	kindAlertDelivery Kind = 371
)

var (
	_ = register[DeliverAlert]()
	_ = register[AlertDelivery]()
)

// alertMax is the most bytes of a message with its receiver.
const alertMax = 512 << 10

// DeliverAlert has a node bring a message to a receiver, unless it has done so under that ID. It
// goes on if the caller is lost. Without JSON it only asks. Answer: AlertDelivery.
type DeliverAlert struct {
	ID   string
	JSON []byte // receiver and message, as internal/monitor/alert has them
}

// Kind implements Message.
func (*DeliverAlert) Kind() Kind { return kindDeliverAlert }

// Fields implements Message.
func (m *DeliverAlert) Fields(c *Codec) {
	Text(c, &m.ID, nameMax)
	Blob(c, &m.JSON, alertMax)
}

// AlertDelivery is what a node has done with a message.
type AlertDelivery struct {
	UnderWay bool
	Done     bool
	Problem  string // why it is not done, or whom it did not reach though it is
}

// Kind implements Message.
func (*AlertDelivery) Kind() Kind { return kindAlertDelivery }

// Fields implements Message.
func (m *AlertDelivery) Fields(c *Codec) {
	Bool(c, &m.UnderWay)
	Bool(c, &m.Done)
	Text(c, &m.Problem, textMax)
}
