import SiteMessages
import UserCore

/// What people save at the masters: lists of cases, and the web server's settings.
package struct ListsFeature: UserFeature {
  private let lists: CaseLists
  private let settings: SettingRows

  package init(lists: ValueRows, settings: ValueRows) {
    self.lists = CaseLists(rows: lists)
    self.settings = SettingRows(settings)
  }

  package func register(on router: inout UserRouter) {
    ListService(lists: lists).register(on: &router)
    router.streaming(ImageUserMethods.syncSettings) { [settings] request, call, access in
      let link = access.resources.link
      try await link.require(call.context)
      try await link.run { try await settings.serve(request.settings, call) }
    }
  }

  package func purge(at site: SiteAccess) async throws { try await lists.purge(at: site) }
}
