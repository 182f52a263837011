import Messages
import SiteMessages

extension QueryReply {
  public var summary: QuerySummary? {
    guard case .summary(let summary) = content else { return nil }
    return summary
  }

  public var result: QueryResult? {
    guard case .result(let result) = content else { return nil }
    return result
  }
}
