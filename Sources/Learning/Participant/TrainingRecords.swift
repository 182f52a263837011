import Base
import Campaigns
import LearningMessages
import Messages
import RPC
import SiteMessages

/// Tells the owner what campaigns learn from, so that receipts of erasures name them
/// (docs/design/federation.md, 7.5).
extension OwnerLink {
  /// The number of pictures in one request. Each has up to five names.
  private static let picturesPerRecord = 150

  /// Records that a model learns from these pictures.
  func record(_ pictures: [PictureIdentity], for terms: CampaignTerms) async throws {
    let sorted = pictures.sorted { $0.file < $1.file }
    for start in stride(from: 0, to: sorted.count, by: Self.picturesPerRecord) {
      let part = sorted[start...].prefix(Self.picturesPerRecord)
      let names = ExclusionQuestion(
        patients: Set(part.flatMap { $0.patients.prefix(4) }).map { Array($0.utf8) },
        instances: part.map { Array($0.instance.utf8) }.filter { !$0.isEmpty },
        fileDigests: part.compactMap { [UInt8](hex: $0.file) }.filter { $0.count == 32 })
      try await record(terms, names)
    }
  }

  /// - Parameter names: nil if the pictures are not known.
  fileprivate func record(_ terms: CampaignTerms, _ names: ExclusionQuestion?) async throws {
    let record = TrainingRecord(
      campaign: terms.name, termsDigest: terms.digest, isHead: terms.head != nil, pictures: names)
    _ = try await ask(ImageOwnerMethods.recordTraining, record)
  }
}

extension SiteTraining {
  /// Reports the campaigns for whose rounds an earlier version has kept no record. Every
  /// receipt of the site names them.
  func reportUnrecordedCampaigns() async throws {
    for stored in (try? records()) ?? [] where !stored.isRecorded {
      guard stored.status?.rounds.contains(where: \.declined.isEmpty) == true,
        let terms = try? CampaignTerms(parsing: stored.terms), !reported.contains(terms.digest)
      else { continue }
      try await site.owner.record(terms, nil)
      reported.insert(terms.digest)
    }
  }
}
