import Base
import Campaigns
import Messages
import RPC
import SiteMessages

/// The files that a site must not train on.
struct Exclusions: Sendable {
  /// The SHA-256 of each excluded file, as in ``PictureIdentity/file``.
  var files: Set<String> = []
  /// The masters' state for which ``files`` holds. Nil if they were not asked yet.
  var version: [UInt8]?
}

extension OwnerLink {
  /// The number of names in one question. This many of the longest names fit into one message.
  private static let namesPerQuestion = 500
  private static let maximumNameBytes = 1024

  /// Finds erased pictures, and all pictures of patients who are withheld or have an erased one.
  /// Also finds the single pictures that the owner's gate holds back.
  func exclusions(among pictures: [PictureIdentity], known: Exclusions) async throws -> Exclusions {
    // The version is read first. If it changes during the questions, the next call asks again.
    let version = try await ask(ExclusionQuestion()).exclusionsVersion
    if version == known.version { return known }
    var named = try await excluded(
      pictures, by: \.patients, names: { $0.patients.prefix(4).map { Array($0.utf8) } })
    named += try await excluded(
      pictures, by: \.instances, names: { $0.instance.isEmpty ? [] : [Array($0.instance.utf8)] })
    func digest(_ picture: PictureIdentity) -> [[UInt8]] {
      guard let digest = [UInt8](hex: picture.file), digest.count == 32 else { return [] }
      return [digest]
    }
    var held: Set<[UInt8]> = []
    named += try await excluded(pictures, by: \.fileDigests, names: digest) { held.insert($0) }
    let kept = pictures.filter { !held.isDisjoint(with: digest($0)) }
    let patients = Set(named.flatMap(\.patients)).subtracting([""])
    let related = pictures.filter { !patients.isDisjoint(with: $0.patients) }
    return Exclusions(files: Set((named + related + kept).map(\.file)), version: version)
  }

  /// The pictures that have an excluded name of one kind.
  private func excluded(
    _ pictures: [PictureIdentity], by kind: WritableKeyPath<ExclusionQuestion, [[UInt8]]>,
    names: (PictureIdentity) -> [[UInt8]], held: ([UInt8]) -> Void = { _ in }
  ) async throws -> [PictureIdentity] {
    let all = Array(Set(pictures.flatMap(names)))
    // The owner cannot be asked about an absurdly long name, so its pictures stay out.
    var excluded = Set(all.filter { $0.count > Self.maximumNameBytes })
    for start in stride(from: 0, to: all.count, by: Self.namesPerQuestion) {
      let asked = all[start...].prefix(Self.namesPerQuestion).filter { !excluded.contains($0) }
      var question = ExclusionQuestion()
      question[keyPath: kind] = asked
      let answer = try await ask(question)
      for (name, isHeld) in zip(asked, answer.held) where isHeld { held(name) }
      let answers = answer.excluded
      guard answers.count == asked.count else {
        throw RPCError(.internalError, "the owner has not answered for all pictures")
      }
      excluded.formUnion(zip(asked, answers).filter(\.1).map(\.0))
    }
    return pictures.filter { !excluded.isDisjoint(with: names($0)) }
  }

  private func ask(_ question: ExclusionQuestion) async throws -> TrainingAnswer {
    try await ask(ImageOwnerMethods.checkExclusions, question)
  }
}
