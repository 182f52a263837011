import Base
import Campaigns
import DeepHash
import HashTraining
import Imaging
import Messages
import Testing
import TrainingSteps

/// Small valid terms.
/// - Parameter changes: JSON participants that replace others. `null` removes a key.
func smallTerms(_ changes: String = "") throws -> [UInt8] {
  let text = """
    {"name": "t", "purpose": "p", "contact": "c", "ends": "2099-12-31", "classes": ["a", "b", "c"],
     "network": {"depths": [1, 1, 1, 1], "dims": [4, 4, 8, 8]}, "input_side": 32, "bits": 16,
     "begins_with": 1, "stages": [{"name": "clean", "rounds": 4, "local_epochs": 1}],
     "aggregation": "secure", "weight_cap": 1000, "model_goes_to": "consortium", "hours": 0.5}
    """
  guard case .object(var terms) = try JSONValue(parsing: text),
    case .object(let changed) = try JSONValue(parsing: "{\(changes)}")
  else { return [] }
  for member in changed.members {
    terms[member.key] = member.value == .null ? nil : member.value
  }
  return Array(terms.line.utf8)
}

/// A site with a folder of pictures and a trainer in this process.
final class TestSite {
  struct Refusal: Error, Equatable {
    let reason: String
  }

  let pictures: Scratch
  let work: Scratch
  var setup: TrainerSetup
  var terms: [UInt8]
  var seed: UInt64 = 7
  var chi = 0.1
  /// Nil: that of the terms.
  var minimum: RoundMinimum? = RoundMinimum(pictures: 1, patients: 1)
  var control = JobControl { _ in }
  private var trainer: SiteTrainer?

  /// Picture n is of class n % 3 and has a patient of its own.
  init(_ numbers: some Sequence<Int> = 0..<24, terms changes: String = "") throws {
    pictures = try Scratch()
    work = try Scratch()
    terms = try smallTerms(changes)
    setup = TrainerSetup(
      pictures: pictures.path + "/p", workFolder: work.path, cores: 1, memoryMiB: 64)
    var manifest = "path,class,group\n"
    for number in numbers {
      try write(Self.png(number), to: "\(1000 + number).png")
      manifest += "\(1000 + number).png,\(["a", "b", "c"][number % 3]),patient-\(number)\n"
    }
    if manifest.contains("png") { try write(Array(manifest.utf8), to: "manifest.csv") }
  }

  static func image(_ number: Int) -> GrayImage {
    var random = SplitMix64(seed: UInt64(number))
    let samples = (0..<64).map { at -> UInt16 in
      (at % 8 <= number % 3 * 3 ? 180 : 20) + UInt16(random.next() % 40)
    }
    return GrayImage(width: 8, height: 8, bitsPerSample: 8, samples: samples)
  }

  static func png(_ number: Int) -> [UInt8] { PngEncoder.encode(image(number)) }

  static func isHeldOut(_ number: Int) -> Bool {
    HoldOut.contains(Array("patient-\(number)".utf8), share: 0.1)
  }

  private static func settings(chi: Double) -> RecipeSettings {
    var settings = RecipeSettings()
    let values = ["batch": "4", "rate": "0.01", "attack_steps": "1", "attack_step_size": "1"]
    for setting in RecipeSettings.all { _ = setting.write(&settings, values[setting.key] ?? "") }
    settings.recipe.loss.chi = chi
    return settings
  }

  static func plan(_ terms: CampaignTerms) throws -> CampaignPlan {
    try CampaignPlan(terms, defaults: settings(chi: 0.1))
  }

  static let configuration = try! plan(CampaignTerms(parsing: smallTerms())).configuration
  static let first = HashNetwork.initialParameters(configuration, layerScale: 0.5, seed: 1)
  static let firstBytes = ParameterBytes.encode(first)

  func write(_ bytes: [UInt8], to name: String) throws {
    try pictures.write(bytes, to: "p/" + name)
  }

  func restart() { trainer = nil }

  @discardableResult
  func ask(_ request: TrainerRequest, _ bulk: [UInt8] = []) throws -> (TrainerReply, [UInt8])? {
    trainer =
      trainer
      ?? SiteTrainer(setup: setup, control: control, defaults: Self.settings(chi: chi))
    trainer?.minimum = minimum
    let answer = trainer?.answer(request, bulk: bulk)
    if case .failed(let reason) = answer?.reply { throw Refusal(reason: reason) }
    return answer
  }

  func check() throws -> PictureReport {
    guard case .checked(let report) = try ask(.check(terms: terms))?.0 else {
      throw Refusal(reason: "no report")
    }
    return report
  }

  /// Returns the update.
  func train(_ number: Int, at position: Int, stage: Int = 0, from common: [Float] = first) throws
    -> [Float]
  {
    let order = TrainerRound(
      terms: terms, seed: seed, number: number, stage: stage, position: position)
    let answer = try ask(.train(order), ParameterBytes.encode(common))
    return try #require(answer.flatMap { ParameterBytes.decode($0.1) })
  }

  func judge(_ common: [Float], at position: Int, stage: Int = 0) throws -> Judgement {
    let order = TrainerRound(terms: terms, seed: seed, number: 1, stage: stage, position: position)
    guard case .judged(let judgement) = try ask(.judge(order), ParameterBytes.encode(common))?.0
    else { throw Refusal(reason: "no judgement") }
    return judgement
  }
}
