import SentenceModel
import UserCore
import UserDatasets
import UserFindings
import UserListing
import UserLists
import UserPriors
import UserQuality
import UserSearch
import UserViewing

/// The image user (MU, medical image user): the role that finds stored files similar to a query
/// picture, and decrypts them for its site. This type only joins the core with its features.
///
/// It never writes decrypted files to disk, and it seals the queries that it keeps there.
package struct ImageUser: Sendable {
  package let core: UserCore
  package let host: FeatureHost

  /// Creates a user. Blocks on the disk.
  ///
  /// - Parameters:
  ///   - setup: the parts of the core.
  ///   - sentences: the model of the search by meaning, or nil for none.
  ///   - summaryLabels: the keys of the labels that summary pictures show besides a diagnosis.
  ///   - pageURL: the origin of the site's web server, which summary pictures name.
  package init(
    _ setup: UserCore.Setup, sentences: (any SentenceEmbedder)? = nil,
    summaryLabels: Set<String> = [], pageURL: String? = nil
  ) throws {
    core = try UserCore(setup)
    let resources = core.resources
    let findings = FindingsFeature(resources, settings: core.settingRows)
    host = FeatureHost(
      core,
      features: [
        SearchFeature(
          limits: resources.limits, grouper: findings, summaryLabels: summaryLabels,
          pageURL: pageURL),
        findings,
        ListingFeature(resources, sentences: sentences),
        ViewingFeature(resources, related: PriorsFeature.priors),
        PriorsFeature(),
        QualityFeature(),
        DatasetsFeature(rows: core.rows(ofTypes: DatasetsFeature.rowTypes)),
        // Its purge needs the masters, so the others come first.
        ListsFeature(lists: core.listRows, settings: core.settingRows),
      ])
  }
}
