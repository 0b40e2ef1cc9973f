"""Trainers whose tensors have the names that Keras gives, such as ``sequential/dense_1/kernel``."""

import os

os.environ["KERAS_BACKEND"] = "torch"

import keras

from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import Update

SCALE = keras.layers.Dense(1)
"""The import has used a number already."""


def make_net(params=None):
    layers = [keras.layers.Dense(8, "relu"), keras.layers.Dense(10)]
    net = keras.Sequential([keras.Input((64,)), *layers])
    for weight in net.weights if params else ():
        weight.assign(params[weight.path])
    return net


def weights_of(net):
    return {weight.path: weight.numpy() for weight in net.weights}


class InTorch(TorchTrainer):
    def make_model(self):
        return make_net()


class NetForEachCall:
    def __init__(self, context):
        self.context = context

    def net(self, params):
        return make_net(params)

    def init(self, seed):
        keras.utils.set_random_seed(seed)
        return weights_of(make_net())

    def train(self, params, config):
        net, rows = self.net(params), self.context.load_data().train
        net.compile(keras.optimizers.SGD(0.05), keras.losses.SparseCategoricalCrossentropy(from_logits=True))
        net.train_on_batch(rows.x, rows.y)
        return Update(params=weights_of(net), num_examples=len(rows))

    def predict(self, params, inputs):
        return self.net(params)(inputs).detach().numpy()


class NetOfTheConstructor(NetForEachCall):
    def __init__(self, context):
        super().__init__(context)
        self.own = make_net()

    def net(self, params):
        self.own.set_weights([params[weight.path] for weight in self.own.weights])
        return self.own
