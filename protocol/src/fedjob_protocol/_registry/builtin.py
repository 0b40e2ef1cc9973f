"""Names and parameters of the built-in strategies, models and data sets.

Made by `make generate` from the classes and functions marked with `fedjob_protocol.declaration.built_in`: change those.
"""

from collections.abc import Mapping
from pkgutil import resolve_name
from typing import Annotated, Any, Final, Literal, TypeAlias

from pydantic import Field, Strict, StrictBool, field_validator

from fedjob_protocol._registry.parameter_classes import ParameterClasses
from fedjob_protocol._tables.column_rule import Cell, Cells, ColumnRule, Spelt
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.algorithms import Traits
from fedjob_protocol.declaration import (
    MAX_COMPARED,
    ComparingParameters,
    Decay,
    FlowerArithmetic,
    Link,
    MeanParameters,
    ModelTraits,
    NoParameters,
    ServerLearningRate,
    StudyMethod,
    either,
)
from fedjob_protocol.training import Precision
from fedjob_protocol.wire import Message, Number, Sha256Digest, Whole, is_absent


class TreeParameters(Message):
    """``model.parameters`` of ``trees``."""

    depth: Annotated[int, Whole(1, 10)] = 6
    """Maximum number of splits from the root of a tree to a leaf (Boosting)."""
    learning_rate: Annotated[Number, Field(gt=0, le=1)] = 0.1
    """Factor by which the values of each new tree are multiplied (Boosting)."""
    min_leaf_rows: Annotated[int, Whole(1, 1_000_000_000)] = 10
    """Minimum number of training rows in a leaf, over all sites (Boosting)."""
    l2: Annotated[Number, Field(ge=0, le=1e9)] = 1.0
    """L2 penalty on the values of the leaves, which XGBoost calls lambda (Boosting)."""
    bins: Annotated[int, Whole(2, 255)] = 255
    """Maximum number of intervals into which a numeric column is divided (Boosting)."""


MeanDecay = Annotated[
    Decay, Field(description="Decay rate of the moving average of the updates (FedAdam, FedYogi, FedAdagrad).")
]


class FedAdagradParameters(MeanParameters):
    """``strategy.parameters`` of FedAdagrad."""

    server_learning_rate: ServerLearningRate = 0.1
    beta1: MeanDecay = 0.0
    tau: Annotated[Number, Field(gt=0, le=1e6)] = 1e-3
    """Added to the square root of v_t, the second moment of the updates, to limit the step size (FedAdam, FedYogi,
    FedAdagrad)."""
    flower_arithmetic: FlowerArithmetic = False


class AdaptiveParameters(FedAdagradParameters):
    """``strategy.parameters`` of FedAdam and FedYogi."""

    server_learning_rate: ServerLearningRate = 0.01
    beta1: MeanDecay = 0.9
    beta2: Decay = 0.99
    """Decay rate of the moving average of the squared updates (FedAdam, FedYogi)."""


class FedAvgMParameters(MeanParameters):
    """``strategy.parameters`` of FedAvgM."""

    server_learning_rate: ServerLearningRate = 1.0
    momentum: Decay = 0.9
    """Share of the last step that is added to the next one (FedAvgM)."""
    nesterov: Annotated[bool, Field(strict=True)] = False
    """Use Nesterov momentum, as DiLoCo does (FedAvgM)."""


class FedProxParameters(MeanParameters):
    """``strategy.parameters`` of FedProx."""

    mu: Annotated[Number, Field(ge=0, le=1e6)]
    """Weight of the proximal term that keeps clients near the model they start from (FedProx)."""


class MultiKrumParameters(ComparingParameters):
    """``strategy.parameters`` of MultiKrum."""

    most: Annotated[int, Whole(1, MAX_COMPARED)] | None = Field(default=None, alias="select")
    """Number of updates to average (MultiKrum)."""
    flower_arithmetic: FlowerArithmetic = False


class NewtonParameters(Message):
    """``strategy.parameters`` of Newton."""

    ridge: Annotated[Number, Field(ge=0, le=1e12)] = 0.0
    """Strength of the ridge penalty, which is this value times half the sum of the squared coefficients of the
    standardised inputs (Newton)."""
    omit_inestimable: Annotated[bool, Strict()] = False
    """Give collinear and separating columns no estimate, instead of failing (Newton)."""


class ScaffoldParameters(Message):
    """``strategy.parameters`` of Scaffold."""

    server_learning_rate: ServerLearningRate = 1.0


class TrimmedMeanParameters(Message):
    """``strategy.parameters`` of TrimmedMean."""

    # Not lt=0.5: with an exclusive maximum that is a fraction, Kubernetes' API server refuses the integer 0.
    trim_fraction: Annotated[Number, Field(ge=0, le=0.5)] = 0.2
    """Share of the values to leave out at each end; one half leaves the median (TrimmedMean)."""
    flower_arithmetic: FlowerArithmetic = False


class CnnParameters(Message):
    """``model.parameters`` of ``cnn``."""

    channels: tuple[Annotated[int, Field(ge=1, le=1024)], Annotated[int, Field(ge=1, le=1024)]] = (32, 64)
    """Output channels of the two convolutions."""
    kernel_size: int = Field(default=5, ge=1, le=15)
    """Side of their square kernels, in pixels; odd."""
    hidden_size: int = Field(default=512, ge=1, le=65_536)
    """Width of the hidden layer."""

    @field_validator("kernel_size")
    @classmethod
    def _is_odd(cls, value: int) -> int:
        if value % 2 == 0:
            raise ValueError("expected an odd number, so that the kernel has a center")
        return value


LayerName = Annotated[str, Field(pattern=r"^[\w.]{1,200}$")]


class LoraParameters(Message):
    """``model.parameters.lora``: Hu et al., "LoRA", arXiv:2106.09685."""

    rank: Annotated[int, Whole(1, 1024)] = 8
    """Rank of each adapter."""
    alpha: Annotated[Number, Field(gt=0, le=1e4)] = 16.0
    """An adapter's output is multiplied by alpha / rank."""
    targets: Annotated[tuple[LayerName, ...], Field(min_length=1, max_length=64)] | None = None
    """Endings of the names of the layers that get adapters, such as ``q_proj``. The default is all plain linear and
    convolutional layers, except ``out_proj`` and ``dt_proj`` in Mamba."""
    base_type: Precision | None = Field(default=None, exclude_if=is_absent)
    """Keep the frozen base in BFloat16 or Float16, which halves its memory. Default: float32."""


class PretrainedParameters(Message):
    """``model.parameters`` of every pretrained model."""

    base: Annotated[str, Field(min_length=1, max_length=1024)]
    """Name of a model on the model hub, or a folder as ``save_pretrained`` writes it."""
    revision: Annotated[str, Field(pattern=r"^[0-9a-f]{40}$")] | None = None
    """Commit of the base on the hub. Default: the newest."""
    digest: Sha256Digest | None = None
    """The digest of the base's weights, configuration and processor. Each client verifies it."""
    lora: LoraParameters | None = None
    """Train adapters and the head, and freeze the base; ``{}`` gives the defaults. Otherwise, all weights train."""
    adapt_rate: StrictBool | None = None
    """Multiply the learning rate by a factor that suits the base's architecture and width. The default is true if the
    job has no ``learningRate``, except with SGD."""


class ImageModelParameters(PretrainedParameters):
    """``model.parameters`` of ``image-classifier``."""

    image_size: Annotated[int, Whole(8, 2048)] | None = None
    """Height and width in pixels that images are scaled to. The default is the base's; ViT accepts no other."""


class TextModelParameters(PretrainedParameters):
    """``model.parameters`` of ``text-classifier`` and ``language-model``."""

    max_length: Annotated[int, Whole(4, 131_072)] | None = None
    """Tokens after which a text is cut. Default: the base's limit, but at most 1024."""


class MlpParameters(Message):
    """``model.parameters`` of ``mlp``."""

    hidden_sizes: Annotated[tuple[Annotated[int, Field(ge=1, le=65_536)], ...], Field(min_length=1, max_length=16)] = (
        64,
    )
    """Widths of the hidden layers."""

    @property
    def layer_width(self) -> int:
        """Width of the widest layer, which a site limits."""
        return max(self.hidden_sizes)


class TextClassifierParameters(TextModelParameters):
    """``model.parameters`` of ``text-classifier``."""

    frozen_embeddings: StrictBool | None = None
    """Neither train nor send the token embeddings, whose update shows which tokens occur in a site's texts. The default
    is true."""


class BasicFormat(Message):
    """The overrides of the reader's guesses that the data set ``csv`` has too."""

    header: Annotated[int, Field(ge=0, le=1000)] | None = None
    """The line with the column names, counted from 1, or 0 if there is none. By default, it is the line with words
    above numbers, or with names that the job uses; up to 49 shorter lines above it are skipped."""
    delimiter: Annotated[str, Field(min_length=1, max_length=1)] | None = None
    """By default, the comma, semicolon, tab or vertical bar that gives the most regular rows."""
    decimal: Literal[".", ","] | None = None
    """The decimal mark. By default, each column shows its own, or follows the others."""
    encoding: Annotated[str, Field(max_length=40)] | None = None
    """The encoding of a text file that is not in UTF-8 and has no byte order mark, such as ``cp1252`` or ``cp1250``."""
    sheet: Annotated[str, Field(max_length=253, coerce_numbers_to_str=True)] | None = None
    """The sheet of a workbook. By default, it is the only visible one with content."""
    one_row_per_patient: Annotated[bool, Field(strict=True)] = False
    """States that no patient has several rows, although some column repeats like an id."""


Column: TypeAlias = Annotated[
    Annotated[int, Field(ge=0, strict=True)] | str | None, either("the name of a column, or its number from 0,")
]
MAX_CLASSES: Final = 1_000_000
Names: TypeAlias = Annotated[tuple[bool | int | float | str, ...], Field(min_length=2, max_length=MAX_CLASSES)]
Classes: TypeAlias = Annotated[
    Annotated[int, Field(ge=2, le=MAX_CLASSES, strict=True)] | Names | Literal["Auto"] | None,
    either(f"the number of classes, 2 to {MAX_CLASSES}, or the list of their names"),
]
Side: TypeAlias = Annotated[int, Field(ge=1, le=65_536)]
"""Height or width of an image in pixels, or its number of channels."""


class CsvParameters(BasicFormat):
    """``data.parameters`` of ``csv``."""

    label: Column = None
    """The column to predict, by its name or its position from 0. The default is the last one."""
    features: (
        Annotated[tuple[Annotated[str, Field(coerce_numbers_to_str=True)], ...], Field(min_length=1, max_length=10_000)]
        | None
    ) = None
    """Names of the input columns, in order. The default is all others."""
    user: Annotated[str, Field(coerce_numbers_to_str=True)] | None = None
    """Name of the column with each row's user, for the partition ByUser. It is no feature."""
    group: Annotated[str, Field(coerce_numbers_to_str=True)] | None = None
    """Name of the column with the patient, whose rows stay together and count once in every limit. It is no feature."""
    classes: Classes = None
    """Number of classes, or their names in order; Auto takes 0.0, 1.0 … for classes too."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """A file with the held-out examples. By default, a fifth of the rows is held out."""
    scale: float = Field(default=1.0, gt=0, le=1e9)
    """Divisor of the features."""
    image: tuple[Side, Side, Side] | None = None
    """Height, width and channels, if each line is an image."""


class FileFormat(BasicFormat):
    """All overrides of the reader's guesses."""

    columns: Cells | None = None
    """Names of all columns, for a file without a header. Together with ``header``, they replace the file's names."""
    subheader: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Number of non-empty rows to skip below the header, such as units."""
    footer: Annotated[int, Field(ge=0, le=1000)] | None = None
    """Number of non-empty rows to skip at the end, such as totals."""
    missing_values: Cells | None = None
    """All cells that mean a missing value, besides empty ones. The default has ``NA``, ``?``, ``.`` and the like."""
    recode: dict[Spelt, ColumnRule] = Field(default={}, max_length=2000)
    """A rule for reading each column, by the name that the job uses."""

    def rule_of(self, key: str) -> ColumnRule:
        """Return the rule for the column with a key."""
        return next((rule for name, rule in self.recode.items() if name_key(name) == key), ColumnRule())

    def valid_keys(self, key: str) -> frozenset[str]:
        """Return the keys of the values that are declared true in a column."""
        return frozenset(map(value_key, self.rule_of(key).valid))


ColumnName: TypeAlias = Cell | None
TableClasses: TypeAlias = Annotated[
    Annotated[int, Field(ge=2, le=1000, strict=True)] | Annotated[Cells, Field(min_length=2, max_length=1000)] | None,
    either("the number of classes, 2 to 1000, or the list of their names"),
]


class ExampleParameters(FileFormat):
    """``data.parameters`` of images and texts."""

    label: ColumnName = None
    """The column with the class. A table of images defaults to a name such as ``label``, or its only other column."""
    group: ColumnName = None
    """Name of the column with the patient, whose examples are all trained on or all held out."""
    split: ColumnName = None
    """Name of the column that says ``train``, ``validation`` or ``test``, instead of a share that is held out."""
    user: ColumnName = None
    """Name of the column with each example's user, for the partition ByUser."""
    classes: TableClasses = None
    """All labels in order, or their number if they count from 0. The default is those that the sites have, but secure
    aggregation and differential privacy require this parameter."""
    ignore: Cells = ()
    """Columns that only `group`, `split` and `user` may name."""
    held_out: Annotated[float, Field(ge=0, le=0.9)] = 0.2
    """Share of the examples that are held out. With 0, metrics are those of the training examples."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """A file or folder with the held-out examples, instead of a share."""


MAX_PIXELS: Final = 64_000_000
"""The default of ``data.parameters.maxPixels``."""


class ImagesParameters(ExampleParameters):
    """Image files: a folder with a subfolder for each class, or a table of files and labels."""

    file: ColumnName = None
    """In a table: the column with each image's path. The default is the one that has such paths."""
    group_pattern: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """A regular expression that finds the patient in an image's path, as its first group or its whole match."""
    max_pixels: Annotated[int, Field(ge=1, le=170_000_000)] = MAX_PIXELS
    """An image with more pixels fails the job."""
    window: tuple[Number, Number] | None = None
    """The stored values that become black and white in a grey image with more than 8 bits."""


class NpzParameters(Message):
    """``data.parameters`` of ``npz``."""

    classes: int | None = Field(default=None, ge=2, le=MAX_CLASSES)
    """Number of classes. The default is the largest label plus 1, so set it if clients have separate files."""
    user: str | None = Field(default=None, min_length=1, max_length=200)
    """For the partition ByUser: NAME, if the arrays NAME_train and NAME_test have the ids of the users."""
    scale: float = Field(default=1.0, gt=0, le=1e9)
    """Divisor of the features, such as 255 for pixels."""


Samples: TypeAlias = Annotated[int, Field(ge=1, le=100_000_000)]


class SyntheticParameters(Message):
    """``data.parameters`` of all synthetic data sets."""

    num_samples: Samples = 1000
    """Number of training examples."""
    num_test_samples: Samples = 1000
    """Number of held-out examples."""
    features: int = Field(default=1, ge=1, le=100_000)
    """Number of features of each example."""

    @property
    def generated_bytes(self) -> int:
        """Size of all examples, which a site limits."""
        return (self.num_samples + self.num_test_samples) * (self.features + 1) * 8  # features and y, in float64


Weight: TypeAlias = Annotated[float, Field(ge=-1e6, le=1e6)]


class LinearDataParameters(SyntheticParameters):
    """``data.parameters`` of ``synthetic-linear``."""

    noise: float = Field(default=0.5, ge=0, le=1e6)
    """Standard deviation of the noise that is added to each value."""
    w: Weight = 3.5
    """True weight of every feature."""
    b: Weight = 2.0
    """True intercept."""


class LogisticDataParameters(SyntheticParameters):
    """``data.parameters`` of ``synthetic-logistic``."""

    w: Weight = 1.5
    """True weight of every feature."""
    b: Weight = -0.75
    """True intercept."""


ClassWeights: TypeAlias = Annotated[
    Literal["Balanced"]
    | dict[Annotated[str, Field(coerce_numbers_to_str=True)], Annotated[float, Field(gt=0, le=1e6)]]
    | None,
    either("Balanced, or a weight above 0 for each class"),
]


class TableParameters(FileFormat):
    """A table as it was saved, with categories, missing values and natural units."""

    label: Cell | None = None
    """The column to predict, by its name or its position from 0. The default is the last one, if there is a model."""
    positive: Annotated[Cells, Field(min_length=1, max_length=1000)] | None = None
    """The labels, or events, that count as yes; all others count as no."""
    classes: TableClasses = None
    """All labels in order, or their number if they count from 0. The default is those that the sites have."""
    time: Cell | None = None
    """For survival: the column with the time until the event, or until the end of the observation."""
    event: Cell | None = None
    """For survival: the column that says whether the event was observed."""
    user: Cell | None = None
    """Name of the column with each row's user, for the partition ByUser. It is no input."""
    group: Cell | None = None
    """Name of the column with the patient, whose rows stay together and count once in every limit. It is no input."""
    split: Cell | None = None
    """Name of the column that marks each row as train, validation or test, instead of a held-out share."""
    ignore: Cells = ()
    """Columns to leave out."""
    categorical: Cells = ()
    """Columns with categories, although they look like numbers, identifiers or text."""
    numeric: Cells = ()
    """Columns with numbers, although they look like identifiers or dates."""
    reference: dict[Annotated[str, Field(coerce_numbers_to_str=True)], Cell] = Field(default={}, max_length=2000)
    """The reference level of each listed column. The default is the lowest number, or the first word."""
    order: dict[Annotated[str, Field(coerce_numbers_to_str=True)], Cells] = Field(default={}, max_length=2000)
    """The order of the levels of each listed category. Unlisted levels follow, sorted. `fedjob.fit`
    takes it from the data frames."""
    missing: Literal["Fill", "Drop"] = "Fill"
    """Fill in missing inputs with the pooled mean or the most frequent value, or drop their rows."""
    held_out: Annotated[float, Field(ge=0, le=0.9)] = 0.2
    """Share of the rows that are held out. With 0, metrics are those of the training rows. With the model ``none``
    the default is 0."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """A file with the held-out rows, instead of a share."""
    class_weights: ClassWeights = None
    """Weight of each class in the training; Balanced makes all classes count the same."""
    recode_inputs: Annotated[dict[Spelt, ColumnRule], Field(max_length=2000)] | None = None
    """Rules for the rows of a prediction. The default is the job's ``recode``, without those of any client group."""


class TextsParameters(ExampleParameters):
    """Chats, prompts with answers, or plain texts, in a JSONL file or a table.

    If no parameter names the content, the first of these forms that the file has is read. With a ``label``, only plain
    texts are.
    """

    text: ColumnName = None
    """The column with plain texts. The default is ``text``, ``sentence`` or ``content``."""
    prompt: ColumnName = None
    """The column that a language model is given. The default is ``prompt``, ``question``, ``instruction`` or ``input``.
    A column ``input`` or ``context`` is appended to a ``question`` or an ``instruction``."""
    answer: ColumnName = None
    """The column that it learns to write. The default is the usual partner of the prompt's name: ``answer``,
    ``completion``, ``response`` or ``output``."""
    messages: ColumnName = None
    """The column with chats: lists of objects with ``role`` and ``content``, or ``from`` and ``value``. The default is
    ``messages``, ``conversations`` or ``conversation``."""
    max_characters: Annotated[int, Field(ge=1, le=10_000_000)] = 100_000
    """An example with more characters fails the job."""


BUILT_IN: Final[Mapping[str, tuple[type[Message] | str, str]]] = {
    "Boosting": (TreeParameters, "fedjob_workloads._trees.algorithm:Boosting"),
    "FedAdagrad": (FedAdagradParameters, "fedjob_protocol.strategies._adaptive:FedAdagrad"),
    "FedAdam": (AdaptiveParameters, "fedjob_protocol.strategies._adaptive:FedAdam"),
    "FedAvg": (MeanParameters, "fedjob_protocol.strategies._fedavg:FedAvg"),
    "FedAvgM": (FedAvgMParameters, "fedjob_protocol.strategies._fedavg:FedAvgM"),
    "FedNova": (NoParameters, "fedjob_protocol.strategies._fednova:FedNova"),
    "FedProx": (FedProxParameters, "fedjob_protocol.strategies._fedavg:FedProx"),
    "FedYogi": (AdaptiveParameters, "fedjob_protocol.strategies._adaptive:FedYogi"),
    "Krum": (ComparingParameters, "fedjob_protocol.strategies._krum:Krum"),
    "Median": (NoParameters, "fedjob_protocol.strategies._trimmed_mean:Median"),
    "MultiKrum": (MultiKrumParameters, "fedjob_protocol.strategies._krum:MultiKrum"),
    "Newton": (NewtonParameters, "fedjob_workloads._tables.newton.strategy:Newton"),
    "Scaffold": (ScaffoldParameters, "fedjob_protocol.strategies._scaffold:Scaffold"),
    "Study": (
        "fedjob_workloads._studies.schemas.parameters:StudyParameters",
        "fedjob_workloads._studies.algorithm:Study",
    ),
    "TrimmedMean": (TrimmedMeanParameters, "fedjob_protocol.strategies._trimmed_mean:TrimmedMean"),
    "cnn": (CnnParameters, "fedjob_client._models.cnn:Cnn"),
    "cox": (NoParameters, "fedjob_client._models.cox:CoxRegression"),
    "image-classifier": (ImageModelParameters, "fedjob_workloads._finetuning.declaration:ImageClassifier"),
    "language-model": (TextModelParameters, "fedjob_workloads._finetuning.declaration:LanguageModel"),
    "linear": (NoParameters, "fedjob_client._models.linear:LinearRegression"),
    "logistic": (NoParameters, "fedjob_client._models.logistic:LogisticRegression"),
    "mlp": (MlpParameters, "fedjob_client._models.mlp:Mlp"),
    "none": (NoParameters, "fedjob_client._models.none:NoModel"),
    "poisson": (NoParameters, "fedjob_client._models.poisson:PoissonRegression"),
    "softmax": (NoParameters, "fedjob_client._models.softmax:SoftmaxRegression"),
    "text-classifier": (TextClassifierParameters, "fedjob_workloads._finetuning.declaration:TextClassifier"),
    "trees": (TreeParameters, "fedjob_workloads._trees.declaration:Trees"),
    "finegray": (NoParameters, "fedjob_workloads._studies.competing.fine_gray:FineGrayModel"),
    "negbin": (NoParameters, "fedjob_workloads._studies.regression.negative_binomial:NegativeBinomialModel"),
    "ordinal": (NoParameters, "fedjob_workloads._studies.regression.ordinal:OrdinalModel"),
    "cifar10": (NoParameters, "fedjob_client._datasets.cifar10:cifar10"),
    "csv": (CsvParameters, "fedjob_workloads._tables.csv.table:csv_table"),
    "digits": (NoParameters, "fedjob_client._datasets.digits:digits"),
    "images": (ImagesParameters, "fedjob_workloads._tables.media.data_sets:images"),
    "mnist": (NoParameters, "fedjob_client._datasets.mnist:mnist"),
    "npz": (NpzParameters, "fedjob_client._datasets.npz:npz"),
    "synthetic-linear": (LinearDataParameters, "fedjob_client._datasets.synthetic:synthetic_linear"),
    "synthetic-logistic": (LogisticDataParameters, "fedjob_client._datasets.synthetic:synthetic_logistic"),
    "table": (TableParameters, "fedjob_workloads._tables.data_set:table"),
    "texts": (TextsParameters, "fedjob_workloads._tables.media.data_sets:texts"),
}
"""The class of the parameters or its ``module:name``, and the ``module:name`` of the implementation."""


def implementation(name: str) -> Any:
    """Import a built-in strategy, model or data set."""
    return resolve_name(BUILT_IN[name][1])


def _parameters(*names: str) -> Mapping[str, type[Message]]:
    return ParameterClasses({name: BUILT_IN[name][0] for name in names})


STRATEGIES: Final = _parameters(
    "Boosting",
    "FedAdagrad",
    "FedAdam",
    "FedAvg",
    "FedAvgM",
    "FedNova",
    "FedProx",
    "FedYogi",
    "Krum",
    "Median",
    "MultiKrum",
    "Newton",
    "Scaffold",
    "Study",
    "TrimmedMean",
)
MODELS: Final = _parameters(
    "cnn",
    "cox",
    "image-classifier",
    "language-model",
    "linear",
    "logistic",
    "mlp",
    "none",
    "poisson",
    "softmax",
    "text-classifier",
    "trees",
)
STUDY_FAMILIES: Final = _parameters("finegray", "negbin", "ordinal")
DATA_SETS: Final = _parameters(
    "cifar10", "csv", "digits", "images", "mnist", "npz", "synthetic-linear", "synthetic-logistic", "table", "texts"
)
DATA_SETS_WITH_PATH: Final = frozenset(["csv", "images", "npz", "table", "texts"])
TRAITS: Final[Mapping[str, Traits]] = {
    "Boosting": Traits(trains=False, needs_all_sites=True, has_queries=True, grows_model=True),
    "FedAdagrad": Traits(has_site_code=False),
    "FedAdam": Traits(has_site_code=False),
    "FedAvg": Traits(has_site_code=False),
    "FedAvgM": Traits(has_site_code=False),
    "FedNova": Traits(needs_sgd=True),
    "FedProx": Traits(has_site_code=False),
    "FedYogi": Traits(has_site_code=False),
    "Krum": Traits(has_site_code=False, reads_each_site=True),
    "Median": Traits(has_site_code=False, reads_each_site=True),
    "MultiKrum": Traits(has_site_code=False, reads_each_site=True),
    "Newton": Traits(trains=False, needs_all_sites=True, stops_itself=True, fits_regression=True),
    "Scaffold": Traits(keeps_memory=True, needs_sgd=True),
    "Study": Traits(trains=False, needs_all_sites=True, stops_itself=True),
    "TrimmedMean": Traits(has_site_code=False, reads_each_site=True),
}
FAMILIES: Final[Mapping[str, ModelTraits]] = {
    "cox": ModelTraits(
        title="Cox regression",
        outcome=Outcome.SURVIVAL,
        link=Link.CLOGLOG,
        has_intercept=False,
        has_baseline_hazard=True,
        methods=(StudyMethod.EFFECTS, StudyMethod.VALIDATION, StudyMethod.PROPENSITY),
        ratio="hazard ratio",
        assumptions="It was stratified by site, with Efron's method for ties; proportional hazards were "
        "assumed, not tested.",
        is_regression=True,
    ),
    "finegray": ModelTraits(
        title="Fine\u2013Gray regression",
        link=Link.CLOGLOG,
        has_intercept=False,
        has_baseline_hazard=True,
        models_subdistribution=True,
        ratio="subdistribution hazard ratio",
    ),
    "linear": ModelTraits(
        title="Linear regression",
        outcome=Outcome.VALUES,
        link=Link.IDENTITY,
        has_identity_link=True,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.RANDOM_INTERCEPT,
            StudyMethod.POOLING,
        ),
        has_dispersion=True,
        learning_rate=0.01,
        is_regression=True,
        is_dense=True,
        has_example_gradients=True,
        gpu_library="numba",
    ),
    "logistic": ModelTraits(
        title="Logistic regression",
        is_binary=True,
        link=Link.LOGIT,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.RANDOM_INTERCEPT,
            StudyMethod.POOLING,
        ),
        ratio="odds ratio",
        predictor="log odds",
        is_regression=True,
        is_dense=True,
        has_example_gradients=True,
        gpu_library="numba",
    ),
    "negbin": ModelTraits(
        title="Negative binomial regression",
        minimum=0.0,
        is_count=True,
        allows_overdispersion=True,
        link=Link.LOG,
        methods=(StudyMethod.EFFECTS, StudyMethod.SITE_INTERCEPTS),
        ratio="rate ratio",
        predictor="log rate",
    ),
    "ordinal": ModelTraits(
        title="Proportional-odds regression",
        link=Link.LOGIT,
        has_intercept=False,
        has_thresholds=True,
        ratio="common odds ratio",
    ),
    "poisson": ModelTraits(
        title="Poisson regression",
        outcome=Outcome.VALUES,
        minimum=0.0,
        is_count=True,
        link=Link.LOG,
        methods=(
            StudyMethod.EFFECTS,
            StudyMethod.VALIDATION,
            StudyMethod.PROPENSITY,
            StudyMethod.SITE_INTERCEPTS,
            StudyMethod.POOLING,
        ),
        ratio="rate ratio",
        predictor="log rate",
        learning_rate=0.01,
        is_regression=True,
        is_dense=True,
    ),
}
"""The families of regressions, which a study may name as its ``model``."""
MODEL_TRAITS: Final[Mapping[str, ModelTraits]] = {
    "cnn": ModelTraits(takes_images=True, gpu_library="torch"),
    "cox": FAMILIES["cox"],
    "image-classifier": ModelTraits(title="Fine-tuned image classifier", data_set="images"),
    "language-model": ModelTraits(title="Fine-tuned language model", data_set="texts", generates_text=True),
    "linear": FAMILIES["linear"],
    "logistic": FAMILIES["logistic"],
    "mlp": ModelTraits(is_dense=True, has_example_gradients=True, gpu_library="torch"),
    "none": ModelTraits(outcome=Outcome.NONE),
    "poisson": FAMILIES["poisson"],
    "softmax": ModelTraits(
        title="Multinomial logistic regression", is_dense=True, has_example_gradients=True, gpu_library="numba"
    ),
    "text-classifier": ModelTraits(title="Fine-tuned text classifier", data_set="texts"),
    "trees": ModelTraits(
        title="Gradient-boosted trees",
        algorithm="Boosting",
        takes_raw_inputs=True,
        has_open_label=True,
        uses_all_cores=True,
        is_forest=True,
    ),
}
WORKLOAD_OF_ALGORITHM: Final[Mapping[str, str]] = {"Study": "studies", "Boosting": "trees"}
WORKLOAD_OF_MODEL: Final[Mapping[str, str]] = {
    "image-classifier": "finetuning",
    "text-classifier": "finetuning",
    "language-model": "finetuning",
    "trees": "trees",
}
WORKLOAD_OF_DATA: Final[Mapping[str, str]] = {"csv": "tables", "table": "tables", "images": "tables", "texts": "tables"}
WORKLOAD_PARTS: Final[Mapping[str, Mapping[str, str]]] = {
    "finetuning": {
        "rules": "fedjob_workloads._finetuning.rules:RULES",
        "status": "fedjob_workloads._finetuning.status:STATUS",
        "draft": "fedjob_workloads._finetuning.draft:DRAFT",
        "policy": "fedjob_workloads._finetuning.policy:POLICY",
        "trainer": "fedjob_workloads._finetuning.trainer:TRAINER",
        "report": "fedjob_workloads._finetuning.report:REPORT",
        "predict": "fedjob_workloads._finetuning.predict:PREDICT",
        "export": "fedjob_workloads._finetuning.export:EXPORT",
        "site_export": "fedjob_workloads._finetuning.site_export:SITE_EXPORT",
    },
    "studies": {
        "rules": "fedjob_workloads._studies.rules:RULES",
        "status": "fedjob_workloads._studies.status:STATUS",
        "statistics": "fedjob_workloads._studies.statistics:STATISTICS",
        "analyses": "fedjob_workloads._studies.analyses:ANALYSES",
        "draft": "fedjob_workloads._studies.draft:DRAFT",
        "policy": "fedjob_workloads._studies.policy:POLICY",
        "trainer": "fedjob_workloads._studies.trainer:TRAINER",
        "report": "fedjob_workloads._studies.report:REPORT",
        "predict": "fedjob_workloads._studies.predict:PREDICT",
        "export": "fedjob_workloads._studies.export:EXPORT",
    },
    "tables": {
        "rules": "fedjob_workloads._tables.rules:RULES",
        "status": "fedjob_workloads._tables.status:STATUS",
        "statistics": "fedjob_workloads._tables.statistics:STATISTICS",
        "analyses": "fedjob_workloads._tables.analyses:ANALYSES",
        "draft": "fedjob_workloads._tables.draft:DRAFT",
        "commands": "fedjob_workloads._tables.commands:COMMANDS",
        "trainer": "fedjob_workloads._tables.trainer:TRAINER",
        "files": "fedjob_workloads._tables.files:FILES",
        "columns": "fedjob_workloads._tables.columns:COLUMNS",
        "guard": "fedjob_workloads._tables.guard:GUARD",
        "offer": "fedjob_workloads._tables.offer:OFFER",
        "cohorts": "fedjob_workloads._tables.cohorts:COHORTS",
        "report": "fedjob_workloads._tables.report:REPORT",
        "predict": "fedjob_workloads._tables.predict:PREDICT",
    },
    "trees": {
        "rules": "fedjob_workloads._trees.rules:RULES",
        "draft": "fedjob_workloads._trees.draft:DRAFT",
        "policy": "fedjob_workloads._trees.policy:POLICY",
        "trainer": "fedjob_workloads._trees.trainer:TRAINER",
        "report": "fedjob_workloads._trees.report:REPORT",
        "export": "fedjob_workloads._trees.export:EXPORT",
        "site_export": "fedjob_workloads._trees.site_export:SITE_EXPORT",
    },
}
