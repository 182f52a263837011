struct LevelMatcher {
  static let toleranceMillimetres = 10.0
  init(_ own: [Double], _ other: [Double], measures: [(Int, Int) -> Double]) {}
  func best() -> (millimetres: Double, isSure: Bool) { (0, false) }
}
