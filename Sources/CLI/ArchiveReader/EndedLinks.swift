import Base
import Cases
import ImagePipeline
import Keys
import MasterState
import Messages
import SiteMessages

extension StateBuilder {
  /// Returns the rows that delete each site's permission for links to studies, which ends all its
  /// links. The restored settings may lack a revocation, or wrong codes.
  func rowsEndingLinks(keys: KeyRing, _ findings: Findings) throws -> [Fact] {
    var facts: [Fact] = []
    for site in try siteTable.sites().map(\.site) {
      let name = RowName(.setting, SiteSetting.linkPermissionID)
      guard let sealed = try rowTable(of: site).present(name), sealed.facts?.deleted != true
      else { continue }
      let cipher = RowCipher(site: site, keys: keys)
      do {
        var row = try cipher.open(sealed).next(by: PlainRow.Command(.edit, by: "restore"))
        row.content.value = []
        row.facts.deleted = true
        facts += try cipher.facts(of: row, at: site)
      } catch {
        findings.report("run 'sfmedir admin web revoke --links' at the site \(site): \(error)")
      }
    }
    return facts
  }
}
