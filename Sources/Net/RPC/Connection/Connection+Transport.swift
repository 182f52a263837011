import Base
import Messages

extension Connection: TransportOwner {
  func transportIsReady(_ peerURI: String?) {
    peer = peerURI.flatMap(Identity.init(uri:))
    if let peerURI, peer == nil {
      cut(
        RPCError(.handshakeFailed, "'\(peerURI)' is not sfmedir://CLUSTER/SITE/ROLE/NAME"))
      return
    }
    if let refusal = refusalOfKey ?? admit?(peer) {
      closeWithGoAway(refusal)
      return
    }
    sendHello()
  }

  func transportReceived(_ bytes: UnsafeRawBufferPointer) {
    receiving { () throws(ProtocolViolation) in try decoder.push(bytes, self) }
  }

  var transportWantsFilling: Bool { decoder.wantsFilling }

  func transportFill(_ read: (UnsafeMutableRawBufferPointer) -> Int) {
    receiving { () throws(ProtocolViolation) in try decoder.fill(self, read) }
  }

  func transportHasRoom() { pump() }
  func transportClosed(_ error: TransportError) { finishClosing(RPCError(error)) }
}
