import Base
import Messages

// The key store has its dates as milliseconds since 1970. The rules compare them as timestamps.

extension Alarm {
  var raisedAt: Timestamp { Timestamp(milliseconds: atMilliseconds) }
}

extension Decision {
  var expiresAt: Timestamp { Timestamp(milliseconds: expiresAtMilliseconds) }
}

extension MemberRecord {
  var expiresAt: Timestamp { Timestamp(milliseconds: expiresAtMilliseconds) }
}

extension Revocation {
  var until: Timestamp { Timestamp(milliseconds: untilMilliseconds) }
}

extension StoredAuthority {
  var usedFrom: Timestamp { Timestamp(milliseconds: usedFromMilliseconds) }
}
