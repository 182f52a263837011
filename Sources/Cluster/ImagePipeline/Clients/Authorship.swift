import Messages
import RPC

extension Identity {
  /// The author of lists and kept queries. A person's notes as a reader may name patients, so the
  /// same person is another author as a researcher.
  package var author: String { isResearcher ? "research:\(site)/\(name)" : node }
}

extension CaseList {
  /// Whether the list belongs to this author, also after a change of the user name.
  package func isBy(_ name: String) -> Bool {
    Identity.person(named: author) == Identity.person(named: name)
  }
}
