package respfake

import "strings"

// A User is an ACL user of a [Server].
type User struct {
	// Password is the user's password. If empty, any password is accepted.
	Password string
	// Deny lists the commands that the user may not run, such as "info" or
	// "client|kill". The name "client" covers all CLIENT subcommands. AUTH,
	// HELLO and QUIT are always allowed.
	Deny []string
}

const defaultUser = "default"

var (
	errNoAuth = failure("NOAUTH Authentication required.")
	errNoPass = failure("ERR AUTH <password> called without any password configured for the default user. " +
		"Are you sure your configuration is correct?")
	errBadName = failure("ERR Client names cannot contain spaces, newlines or special characters.")
)

func (s *Server) user(name string) (User, bool) {
	u, ok := s.opt.Users[name]
	return u, ok || name == defaultUser
}

// initialUser returns the user of a new connection: the default user if it has
// no password, or nil if the connection must authenticate.
func (s *Server) initialUser() *User {
	if u, _ := s.user(defaultUser); u.Password == "" {
		return &u
	}
	return nil
}

// login authenticates the session as the named user. On error, the session
// keeps its current user.
func (x *call) login(name, password string) error {
	u, ok := x.srv.user(name)
	if !ok || u.Password != "" && u.Password != password {
		return x.errWrongPass()
	}
	x.ses.user, x.ses.login = &u, name
	return nil
}

// forbidden returns a NOAUTH or NOPERM error if the session may not run the
// command, and nil otherwise.
func (x *call) forbidden() error {
	switch {
	case x.cmd.noAuth:
		return nil
	case x.ses.user == nil:
		return errNoAuth
	case !matches(x.name, x.ses.user.Deny):
		return nil
	case x.srv.versionAtLeast(7, 2):
		login := x.ses.login
		if login == "" {
			login = defaultUser
		}
		return failf("NOPERM User %s has no permissions to run the '%s' command", login, x.name)
	case x.srv.versionAtLeast(7, 0):
		return failf("NOPERM this user has no permissions to run the '%s' command", x.name)
	}
	container, _, _ := strings.Cut(x.name, "|")
	return failf("NOPERM this user has no permissions to run the '%s' command or its subcommand", container)
}

func (x *call) errWrongPass() error {
	if !x.srv.versionAtLeast(6, 2) {
		return failure("WRONGPASS invalid username-password pair")
	}
	return failure("WRONGPASS invalid username-password pair or user is disabled.")
}

func auth(x *call) any {
	name, password := defaultUser, x.args[0]
	if len(x.args) > 2 {
		return errSyntax
	}
	if len(x.args) == 2 {
		name, password = x.args[0], x.args[1]
	} else if u, _ := x.srv.user(defaultUser); u.Password == "" {
		return errNoPass
	}
	if err := x.login(name, password); err != nil {
		return err
	}
	return statusOK
}

func hello(x *call) any {
	proto, args := x.ses.proto, x.args
	if len(args) == 0 && !x.srv.versionAtLeast(6, 2) {
		return arityError(x.name)
	}
	if len(args) > 0 {
		v, err := parseInt(args[0])
		switch {
		case err != nil && x.srv.versionAtLeast(6, 2):
			return failure("ERR Protocol version is not an integer or out of range")
		case v != 2 && v != 3:
			return failure("NOPROTO unsupported protocol version")
		}
		proto, args = int(v), args[1:]
	}
	var user, password, name *string
	for len(args) > 0 {
		switch option := strings.ToUpper(args[0]); {
		case option == "AUTH" && len(args) > 2:
			user, password, args = &args[1], &args[2], args[3:]
		case option == "SETNAME" && len(args) > 1:
			if !validName(args[1]) {
				return errBadName
			}
			name, args = &args[1], args[2:]
		default:
			return failf("ERR Syntax error in HELLO option '%s'", args[0])
		}
	}
	if user != nil {
		if err := x.login(*user, *password); err != nil {
			return err
		}
	}
	if x.ses.user == nil {
		return x.errHelloFirst()
	}
	if name != nil {
		x.ses.name = *name
	}
	x.ses.proto = proto
	role := x.srv.info.field("role", x.now)
	if role == "slave" {
		role = "replica"
	}
	server, version, mode := "redis", "redis_version", "redis_mode"
	if x.srv.opt.Valkey != "" {
		server, version, mode = "valkey", "valkey_version", "server_mode"
	}
	return mapping{
		"server", server,
		"version", x.srv.info.field(version, x.now),
		"proto", proto,
		"id", x.ses.id,
		"mode", x.srv.info.field(mode, x.now),
		"role", role,
		"modules", []any{},
	}
}

func (x *call) errHelloFirst() error {
	usage := "HELLO AUTH"
	if x.srv.versionAtLeast(7, 2) {
		usage = "HELLO <proto> AUTH"
	}
	return failf("NOAUTH HELLO must be called with the client already authenticated, otherwise the "+
		"%s <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time", usage)
}

// validName reports whether name is a valid client name: printable ASCII
// without spaces.
func validName(name string) bool {
	for _, c := range []byte(name) {
		if c < '!' || c > '~' {
			return false
		}
	}
	return true
}
