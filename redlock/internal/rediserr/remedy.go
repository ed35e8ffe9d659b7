package rediserr

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"os"
	"regexp"
	"strings"
	"syscall"

	"github.com/quorumlock/quorumlock/internal/reason"
)

// remedies are for what servers say, by how that begins.
var remedies = []struct{ says, remedy string }{
	{"NOAUTH", "give this client the node's password, as in redis://user:password@host:port"},
	{"WRONGPASS", "correct the user or the password that this client has; ACL LIST on the node shows its users"},
	{"ERR invalid password", "correct the password that this client has"},
	{"ERR AUTH <password> called without any password", "take the password from this client, or give the node one: CONFIG SET requirepass"},
	{"ERR DB index is out of range", "have this client use a database that the node has: CONFIG GET databases says how many"},
	{"ERR invalid DB index", "have this client use a database that the node has: CONFIG GET databases says how many"},
	{"ERR SELECT is not allowed in cluster mode", "have this client use database 0"},
	{"ERR Client names cannot contain", "have this client use a ClientName without spaces"},
	{"ERR max number of clients", "CONFIG SET maxclients to more, or end connections that nobody needs: CLIENT LIST shows them"},
	{"DENIED", "give the node a password, or, where only friends reach it, CONFIG SET protected-mode no"},
	{"BUSY", BusyPasses},
	{"LOADING", "wait until it has read its data"},
	{"MASTERDOWN", "put a master of its own in its place; it is a replica"},
	{"CLUSTERDOWN Hash slot not served", "give it all slots: redis-cli --cluster fix HOST:PORT"},
	{"MISCONF Errors writing to the AOF", "free its disk; writes then go on by themselves"},
	{"MISCONF", "see its log, and whether its disk is full; writes go on once a BGSAVE has gone well"},
	{"OOM", "give it more memory, CONFIG SET maxmemory, or delete keys"},
	{"NOREPLICAS", "CONFIG SET min-replicas-to-write 0; a voter needs no replicas"},
}

const BusyPasses = "wait, it passes when that has ended; SCRIPT KILL or FUNCTION KILL ends it"

// named is the command that a server of some version does not permit.
var named = regexp.MustCompile(`^NOPERM .* to run the '([^']+)' command`)

// Remedy is what mends what a node has said, or what a library has met on the way to it. It
// is "" where the cause is not known: nobody is sent to look in the wrong place.
func Remedy(err error) string {
	var reply answer
	if errors.As(err, &reply) {
		text := reason.Of(reply.Error())
		for _, r := range remedies {
			if strings.HasPrefix(text, r.says) {
				return r.remedy
			}
		}
		if command := named.FindStringSubmatch(text); command != nil {
			return Permit(command[1])
		}
		return ""
	}
	var (
		invalid x509.CertificateInvalidError
		remote  *net.OpError
		dns     *net.DNSError
		slow    net.Error
	)
	switch {
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "give this client the certificate of the authority that has signed the node's, in TLSConfig.RootCAs"
	case errors.As(err, new(x509.HostnameError)):
		return "use a name that its certificate has, or set TLSConfig.ServerName to one"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "renew its certificate, or set this machine's clock right"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, ErrNoTLS):
		return "see whether it hangs, and whether this port of it is for TLS (rediss://) or not (redis://)"
	case errors.As(err, &remote) && remote.Op == "remote error" && strings.Contains(remote.Err.Error(), "certificate"):
		return "give this client a certificate that the node accepts, in TLSConfig.Certificates"
	case errors.As(err, &dns) && dns.IsNotFound:
		return "see whether it is up, as a stopped container or pod has no name, and whether its name is right"
	case errors.As(err, &dns) && dns.IsTimeout:
		return "see whether the DNS server answers"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "see whether it is up, and listens on this port"
	case errors.Is(err, fs.ErrNotExist):
		return "see whether it is up, and where its unixsocket is"
	case errors.Is(err, fs.ErrPermission) && errors.As(err, &remote) && remote.Net == "unix":
		return "let this process use the socket: unixsocketperm"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &slow) && slow.Timeout():
		return "see whether it is up, and whether this machine reaches it"
	}
	return ""
}

// Permit says how a user is allowed to run commands.
func Permit(commands ...string) string {
	return "ACL SETUSER … +" + strings.Join(commands, " +")
}

// Restore says how a node gets to know commands that its configuration has renamed.
func Restore(commands ...string) string {
	names := strings.ToUpper(strings.ReplaceAll(strings.Join(commands, ", "), "|", " "))
	return "it does not know " + names + ": take rename-command out of its configuration and restart it, or connect past the proxy that leaves them out"
}
