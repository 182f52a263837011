import Base
import Messages
import RPC
import Terminal

/// The lists of the caller, or the one list that an id names.
package struct CaseLists {
  package let all: [CaseList]
  private let wanted: String

  /// - Parameter wanted: the name or the id of a list, or an empty text.
  package init(at user: Remote, for wanted: String) async throws {
    self.wanted = wanted
    let request = GetListsRequest(listID: FileID(hex: wanted)?.bytes ?? [])
    all = try await Self.lists(request, at: user)
  }

  package static func lists(_ request: GetListsRequest, at user: Remote) async throws -> [CaseList]
  {
    try await user.stream(ImageUserMethods.getLists, request, during: "getting the lists") {
      var lists: [CaseList] = []
      while let next = try await $0.receiveMessage() { lists.append(next) }
      return lists
    }
  }

  /// The lists with the wanted name or id.
  package var named: [CaseList] { all.filter { FileID(hex: wanted) != nil || $0.name == wanted } }

  /// Throws unless exactly one list has the wanted name or id.
  package func only() throws -> CaseList {
    guard named.count == 1 else {
      let count = named.isEmpty ? "no list" : "several lists"
      throw CommandFailure(
        .notFound, "you have \(count) named '\(printable(wanted))'",
        advice: "'sfmedir lists' shows their ids")
    }
    return named[0]
  }
}
