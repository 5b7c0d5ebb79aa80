package rabbitmqctl

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
)

const binaryArgument = `\s*list_to_binary\(\s*"((?:\\.|[^\\"])*)"\s*\)\s*`

var (
	// loginCheck is the expression with which Puppet finds out whether a password has changed.
	loginCheck = regexp.MustCompile(`(?s)^\s*rabbit_access_control:check_user_pass_login\(` + binaryArgument + `,` + binaryArgument + `\)\s*\.?\s*$`)

	erlangEscape = regexp.MustCompile(`(?s)\\(?:[0-7]{1,3}|x[[:xdigit:]]{2}|x\{[[:xdigit:]]{1,2}\}|\^[A-Za-z]|.)`)
	namedEscapes = map[string]string{"b": "\b", "d": "\x7f", "e": "\x1b", "f": "\f", "n": "\n", "r": "\r", "s": " ", "t": "\t", "v": "\v"}
)

// checkLogin omits the tags and backends of RabbitMQ's user record.
func checkLogin(c *call, _ string, match []string) (string, error) {
	name := unescapeErlang(match[1])
	correct, err := c.checkPassword(name, unescapeErlang(match[2]))
	if correct {
		return fmt.Sprintf("{ok,{user,<<%q>>}}", name), nil
	}
	return fmt.Sprintf(`{refused,<<%q>>,"user '~ts' - invalid credentials",[<<%[1]q>>]}`, name), err
}

func unescapeErlang(text string) string {
	return erlangEscape.ReplaceAllStringFunc(text, func(sequence string) string {
		code := sequence[1:]
		n, err := strconv.ParseUint(code, 8, 8)
		if code[0] == 'x' {
			n, err = strconv.ParseUint(strings.Trim(code, "x{}"), 16, 8)
		}
		switch {
		case err == nil:
			return string([]byte{byte(n)})
		case code[0] == '^' && len(code) == 2:
			return string([]byte{code[1] & 0x1f})
		}
		return cmp.Or(namedEscapes[code], code)
	})
}

// checkPassword returns an error if the broker has not checked the password, as for a throttled client.
func (c *call) checkPassword(name, password string) (correct bool, _ error) {
	c.api.User, c.api.Password = name, password
	login := apiclient.NewRequest(ops.GetCurrentUser.At())
	login.Login = true
	_, _, err := c.api.Do(c.ctx, login)
	r, refused := errors.AsType[*apiclient.Refusal](err)
	switch {
	case refused && r.WrongPassword():
		return false, nil
	case refused && (r.Reason == "Not management user" || r.Reason == "User can only log in via localhost"):
		return true, nil // these checks follow that of the password
	}
	return err == nil, c.explain(err)
}
