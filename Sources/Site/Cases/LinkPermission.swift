import Messages
import SiteMessages

extension SiteSetting {
  /// The id of the setting with which officers allow links to studies. A restore deletes it.
  package static let linkPermissionID = Array("study links on 1".utf8)
}
