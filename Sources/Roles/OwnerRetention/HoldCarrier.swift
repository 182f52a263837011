import Base
import Cases
import ImagePipeline
import Messages
import OwnerCore
import RPC
import SiteRules

/// Extends the holds over files that get another patient, study or place, so that no merge, split,
/// move, correction or undo ends a hold.
struct HoldCarrier: AttachmentCarrier {
  /// The id that names some files now, the id that will name them, and their future study.
  private typealias Move = (from: [UInt8], to: [UInt8], study: StudyID)

  var attachments: [StudyAttachment] { [.hold] }

  func carry(_ attachments: [StudyAttachment], along passages: [Passage], in draft: Draft)
    async throws
  {
    let moves = passages.flatMap(Self.moves)
    if moves.isEmpty { return }
    let found = try await draft.holds(under: moves.map(\.from))
    var additions: [RowName: [(narrow: [UInt8], wide: [UInt8])]] = [:]
    for move in moves {
      let study = draft[.study(move.study)].facts
      let names = [move.to, move.study.bytes, study.parent] + study.consents
      for name in (found[move.from] ?? []).map({ RowName(.typed, $0.id) })
      where Set(draft[name].facts.tokens).isDisjoint(with: names.map(Holds.token)) {
        additions[name, default: []].append((move.to, study.parent))
      }
    }
    for (name, added) in additions {
      let choices = [added.map(\.narrow), added.map(\.wide)].map {
        Set(draft[name].facts.tokens + $0.map(Holds.token))
      }
      guard !draft.damaged.contains(name),
        let tokens = choices.first(where: { $0.count <= RowLimits.tokens })
      else { throw [draft.hold(in: name)].refusal(of: "a study that would leave it") }
      draft[name].facts.tokens = tokens.sorted { $0.lexicographicallyPrecedes($1) }
    }
  }

  private static func moves(of passage: Passage) -> [Move] {
    let study = passage.to.study
    if passage.replacements.isEmpty {
      let id = passage.to.series?.bytes ?? study.bytes
      return [(from: id, to: id, study: study)]
    }
    guard passage.from.study != study else { return [] }
    let objects = Set(passage.replacements.map(\.old.object.id))
    return objects.map { (from: $0.bytes, to: study.bytes, study: study) }
  }
}
