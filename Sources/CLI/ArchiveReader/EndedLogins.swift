import Base
import Cases
import ImagePipeline
import MasterState
import Messages
import SiteMessages

extension RestoredSite {
  /// Deletes the site's web tokens and sessions, and its permission for links to studies. The
  /// restored settings may lack a revocation, and no source proves that they do not.
  func endLogins() throws {
    var tokens = 0
    var last = RowName(.setting, [])
    while let name = try table.names(after: last, limit: 1).first, name.kind == .setting {
      last = name
      guard let row = try row(name), !row.facts.deleted else { continue }
      let login = (try? WebState(decoding: row.content.value))?.logins.first
      let kind = login.flatMap { $0.digest.starts(with: name.id) ? $0.kind : nil }
      let opens: [LoginKind?] = [.token, .session, .link, .studyLink]
      guard opens.contains(kind) || name.id == SiteSetting.linkPermissionID else { continue }
      if kind == .token { tokens += 1 }
      try edit(name, as: .edit) {
        $0.content.value = []
        $0.facts.deleted = true
      }
    }
    endedTokens = tokens
  }
}
