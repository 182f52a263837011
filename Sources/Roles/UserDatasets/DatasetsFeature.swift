import Jobs
import RPC
import SiteMessages
import UserCore

/// Data sets: frozen selections of series with their labels and their split.
package final class DatasetsFeature: UserFeature {
  package static let rowTypes = [Dataset.rowType, DatasetCase.rowType]

  let rows: TypedRows
  /// Lets one data set be frozen at a time, because its cases are in memory meanwhile.
  let freezing = AdmissionGate(name: "data sets", places: 1, bytes: 1, queueLimit: 8)

  /// Creates the feature with the site's rows of ``rowTypes``.
  package init(rows: TypedRows) { self.rows = rows }

  package func register(on router: inout UserRouter) {
    router.streaming(ImageUserMethods.listDatasets) { [self] in
      try await DatasetService($1, $2, self).list(of: $0.subjects)
    }
    router.streaming(ImageUserMethods.readDataset) { [self] in
      try await DatasetService($1, $2, self).read($0)
    }
    router.streaming(ImageUserMethods.deleteDataset) { [self] in
      try await DatasetService($1, $2, self).delete($0.reference)
    }
    router.streaming(ImageUserMethods.freezeDataset) { [self] request, call, access in
      let plan = request.plan ?? DatasetPlan()
      guard plan.ids <= Dataset.maximumIDs else {
        throw RPCError(.invalidArgument, "at most \(Dataset.maximumIDs) ids can be named")
      }
      let bulk = try await call.receiveBulk(count: 16 * UInt64(plan.ids), maximum: .max)
      try await DatasetService(call, access, self)
        .freeze(plan, request.filter ?? SeriesFilter(), ids: bulk.parts(of: 16))
    }
  }

  /// Adds the job that deletes unfinished sets, which would keep their files for ever.
  package func addJobs(to queue: JobQueue, at site: SiteAccess) {
    queue.add(
      Job("datasets", priority: .background, every: .seconds(600), after: .seconds(600)) { [rows] in
        try await DatasetStore(rows: rows, context: .background(seconds: 3600)).discardAbandoned()
        return JobStep()
      })
  }
}
