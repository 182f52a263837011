import Messages
import RPC
import SiteMessages

extension ItemFailure {
  public init(_ error: any Error) {
    let error = RPCError(answering: error)
    self.init(
      status: error.code.rawValue, reasonName: error.reason?.rawValue ?? "", message: error.message)
  }

  public var error: RPCError {
    RPCError(
      StatusCode(rawValue: status) ?? .unknown, message, reason: Reason(rawValue: reasonName))
  }
}
