import Base
import Dicom
import Messages
import SiteMessages

/// A listed study that has lost files in the PACS, or shares pictures with other stored studies.
/// The PACS may have refiled them (docs/operate/mirror.md#refiled-studies).
struct Suspicion: Sendable {
  let study: String
  /// The UIDs of the studies that share its pictures.
  let twins: [String]
  /// A number that changes with the study's listing and with the number of its stored files.
  let mark: Int

  /// The owner takes 16 studies in a call.
  private static let maximumTwins = 15

  init(of study: String, twins: [String], mark: Int = 0) {
    self.study = study
    self.twins = Array(twins.prefix(Self.maximumTwins))
    self.mark = mark
  }
}

extension Comparison {
  /// The most instances that one call names. Further series count as whole.
  private static let instancesInCall = 12_000

  /// Tells the owner what the PACS still has of the suspected studies. Returns the UIDs of those
  /// that this puts in doubt.
  func doubtRefiled(_ suspicions: [Suspicion]) async throws -> [String] {
    var doubted: [String] = []
    try await PACSLink.with(remote, hours: hours) { link in
      for suspicion in suspicions where isDue(suspicion) {
        var studies: [ListedStudy] = []
        do { studies = try await remains(of: suspicion, over: link) } catch {
          // One study on which a PACS fails must not stop the others.
          guard RemotePACS.isFaultOfAnswer(error), !Task.isCancelled else { throw error }
        }
        if studies.isEmpty { continue }
        doubted += try await remote.context.site.doubtRefiled(among: studies)
      }
    }
    return doubted
  }

  /// Many archives delete the thin slices of each study. So the rounds examine such a study only
  /// twice a week: the second time, a study with its pictures has arrived too.
  private func isDue(_ suspicion: Suspicion) -> Bool {
    guard hours != nil, suspicion.twins.isEmpty else { return true }
    let week = Int(Runtime.clock.wallMilliseconds() / (7 * 86_400_000))
    let mark = [suspicion.study.hashValue, suspicion.mark, week].hashValue
    let next = [mark, ~mark].first { one in !remote.memory.withLock { $0.settled.contains(one) } }
    if let next { remote.remember { $0.settled.insert(next) } }
    return next != nil
  }

  /// Returns what the PACS lists of the studies, without those whose lists cannot be believed.
  private func remains(of suspicion: Suspicion, over link: PACSLink) async throws -> [ListedStudy] {
    var lister = ContentsLister(link, habits)
    var studies: [ListedStudy] = []
    var room = Self.instancesInCall
    for uid in [suspicion.study] + suspicion.twins.filter(DicomUID.isUsable) {
      var matches: [PACSStudy] = []
      let failure = try await link.find(PACSStudy.keys.with(.studyUID, uid)) { match in
        if matches.isEmpty, let study = PACSStudy(match), study.uid == uid { matches.append(study) }
      }
      guard let study = matches.first else {
        // An empty answer counts only if the same question has found the listed study.
        if uid == suspicion.study { return [] }
        if failure == nil { studies.append(ListedStudy(studyUid: uid)) }
        continue
      }
      let contents = try await lister.contents(of: study)
      guard contents.doubt == nil, !contents.series.isEmpty else { continue }
      var listed = ListedStudy(studyUid: uid)
      for (seriesUID, series) in contents.series.sorted(by: { $0.value.count < $1.value.count }) {
        let instances = series.doubt == nil && series.count <= room ? series.instances.sorted() : []
        room -= instances.count + 1
        listed.series.append(ListedSeries(seriesUid: seriesUID, instanceUids: instances))
      }
      studies.append(listed)
    }
    return studies
  }
}
